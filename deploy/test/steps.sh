# Runs the steps of a test run, alone or side by side, and reports on them.

PASSED=0
FAILED=0
STEP_OK=1
SUMMARY=()
FAILED_STEPS=()
# the process of each step that has not been finished, and when it began
declare -gA STEP=()
declare -gA BEGAN=()

# Begins a step that runs beside the following ones. It is a job of its own, so that the end of the
# script ends it at once.
beside() { # NAME COMMAND...
    local name=$1
    shift
    : > "$WORK/output $name"
    set -m
    (
        # bash does not stop at a failed command within anything whose return code is looked at
        set +e
        TIMEFORMAT='%0U %0S'
        {
            time {
                (
                    set -e
                    "$@"
                ) 2>&1
            }
        } 2> "$WORK/time $name"
        echo "$? $SECONDS $(tail -n 1 "$WORK/time $name")" > "$WORK/ended $name"
    ) < /dev/null >> "$WORK/output $name" 2>&1 &
    STEP[$name]=$!
    BEGAN[$name]=$SECONDS
    set +m
}

# Shows the output of a step until it ends, counts it, and says in STEP_OK how it went.
finish() { # NAME
    local name=$1 code=1 ended=$SECONDS user=0 system=0 result=passed
    printf '\n==> %s\n' "$name"
    # in the background, because bash handles signals only while it waits
    tail -n +1 -f -s 0.1 --pid "${STEP[$name]}" "$WORK/output $name" &
    wait "${STEP[$name]}" "$!" || true
    unset "STEP[$name]"
    [[ ! -e "$WORK/ended $name" ]] || read -r code ended user system < "$WORK/ended $name"
    if ((code == 0)); then
        STEP_OK=1
        PASSED=$((PASSED + 1))
    else
        STEP_OK=0
        FAILED=$((FAILED + 1))
        FAILED_STEPS+=("$name")
        result=FAILED
    fi
    say "$result: $name"
    SUMMARY+=("$(summary_row "$result" "$ended s" "$((ended - BEGAN[$name])) s" "$((user + system)) s" "$name")")
}

# Runs a step while nothing else is shown.
step() { # NAME COMMAND...
    beside "$@"
    finish "$1"
}

# Runs the command of a step so that other steps get the processors first.
in_spare_time() { # COMMAND...
    local process=$BASHPID
    renice -n 19 -p "$process" > /dev/null
    "$@"
}

summary_row() { printf '%-6s %8s %8s %8s   %s\n' "$@"; }

skipped() { # NAME
    FAILED=$((FAILED + 1))
    SUMMARY+=("$(summary_row FAILED - - - "$1 (not run: it needs a step that failed)")")
}

# Repeats the end of each failed step, because CI may keep only the end of the output, and lists all steps.
summarize() {
    local name
    for name in "${FAILED_STEPS[@]}"; do
        printf '\n==> the last lines of the failed step "%s"\n' "$name"
        tail -n 60 "$WORK/output $name"
    done
    printf '\n'
    summary_row '' 'ended at' took CPU 'step (its CPU time is without containers)'
    printf '%s\n' "${SUMMARY[@]}"
}

# Ends the steps that still run.
stop_steps() {
    local process
    for process in "${STEP[@]}"; do
        kill -TERM -- "-$process" 2> /dev/null || continue
        (sleep 15 && kill -KILL -- "-$process") > /dev/null 2>&1 &
        wait "$process" 2> /dev/null || true
        kill "$!" 2> /dev/null || true
    done
}
