# Runs long commands in the background, and shows how far they are.

# the process groups that the end of the script has to stop
BACKGROUND=()

# Begins a command whose output goes to a log. It is a job of its own, so that the end of this script ends it at once.
begin() { # NAME COMMAND...
    : > "$WORK/$1.log"
    # Within such a job, the command stays in that job's group. 8 is the pipe of announce_sandbox.
    ((BASH_SUBSHELL > 0)) || set -m
    "${@:2}" < /dev/null >> "$WORK/$1.log" 2>&1 8>&- &
    set +m
    echo "$!" > "$WORK/$1.pid"
    BACKGROUND+=("$!")
}

has_begun() { [[ -e $WORK/$1.pid ]]; }

# Waits for a command that has begun, and returns its exit code. Shows its messages, each step of a build, and otherwise its
# latest line every 20 s.
await() { # NAME
    local log=$WORK/$1.log process line running=1 shown=$SECONDS latest='' code=0 index
    local step='^(\[[0-9/]+\] )?(Step|STEP) [0-9/]+ ?: RUN|^#[0-9]+ \[.*[0-9]\] RUN|: Pull complete$'
    local message='^(==>|   ) +[0-9]+ s  '
    process=$(cat "$WORK/$1.pid")
    rm "$WORK/$1.pid"
    while ((running)); do
        kill -0 "$process" 2> /dev/null || running=0
        while IFS= read -r line; do
            if [[ $line =~ $message ]]; then
                printf '%s\n' "$line"
                shown=$SECONDS latest=
            elif [[ $line != ' ---> '* ]]; then
                latest=${line:-$latest}
                [[ ! $line =~ $step ]] || shown=-20
            fi
        done
        ((running)) || break
        if [[ $latest ]] && ((SECONDS - shown >= 20)); then
            printf '    %3d s    %.100s\n' "$SECONDS" "${latest//[[:cntrl:]]/}"
            shown=$SECONDS
        fi
        sleep 0.2
    done < "$log"
    wait "$process" || code=$?
    for index in "${!BACKGROUND[@]}"; do
        [[ ${BACKGROUND[index]} != "$process" ]] || unset "BACKGROUND[index]"
    done
    return "$code"
}

# Awaits a command. If it has failed, shows the end of its output and ends the script.
complete_or_exit() { # NAME
    await "$1" && return
    tail -n 40 "$WORK/$1.log" >&2
    exit 1
}

stop_background() {
    local process
    for process in "${BACKGROUND[@]}"; do
        kill -TERM -- "-$process" 2> /dev/null || continue
        wait "$process" 2> /dev/null || true
    done
}
