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
        (
            set -e
            "$@"
        )
        echo "$? $SECONDS" > "$WORK/ended $name"
    ) < /dev/null >> "$WORK/output $name" 2>&1 &
    STEP[$name]=$!
    BEGAN[$name]=$SECONDS
    set +m
}

# Shows the output of a step until it ends, counts it, and says in STEP_OK how it went.
finish() { # NAME
    local name=$1 code=1 ended=$SECONDS result=passed
    printf '\n==> %s\n' "$name"
    # in the background, because bash handles signals only while it waits
    tail -n +1 -f -s 0.1 --pid "${STEP[$name]}" "$WORK/output $name" &
    wait "${STEP[$name]}" "$!" || true
    unset "STEP[$name]"
    [[ ! -e "$WORK/ended $name" ]] || read -r code ended < "$WORK/ended $name"
    if ((code == 0)); then
        STEP_OK=1
        PASSED=$((PASSED + 1))
    else
        STEP_OK=0
        FAILED=$((FAILED + 1))
        FAILED_STEPS+=("$name")
        result=FAILED
    fi
    SUMMARY+=("$(printf '%-6s %5d s   %s' "$result" $((ended - BEGAN[$name])) "$name")")
}

# Runs a step while nothing else is shown.
step() { # NAME COMMAND...
    beside "$@"
    finish "$1"
}

skipped() { # NAME
    FAILED=$((FAILED + 1))
    SUMMARY+=("$(printf '%-6s %5s     %s' FAILED - "$1 (not run: it needs a step that failed)")")
}

# Repeats the end of each failed step, because CI may keep only the end of the output, and lists all steps.
summarize() {
    local name
    for name in "${FAILED_STEPS[@]}"; do
        printf '\n==> the last lines of the failed step "%s"\n' "$name"
        tail -n 60 "$WORK/output $name"
    done
    printf '\n'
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
