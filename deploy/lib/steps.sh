# Runs the steps of a test run, alone or side by side, and reports on them.

PASSED=0
FAILED=0
STEP_OK=1
SUMMARY=()
# the process of each step that has not been finished, and when it began
declare -A STEP=()
declare -A BEGAN=()

# Begins a step of the tests. It is a job of its own, so that the end of this script ends it at once.
begin() { # NAME COMMAND...
    local name=$1
    shift
    set -m
    (
        # bash does not stop at a failed command within anything whose return code is looked at
        set +e
        (
            set -e
            "$@"
        )
        echo "$? $SECONDS" > "$WORK/ended $name"
    ) < /dev/null &
    STEP[$name]=$!
    BEGAN[$name]=$SECONDS
    set +m
}

# Begins a step that runs beside the following ones. What it says is shown when it is finished.
beside() { # NAME COMMAND...
    begin "$@" > "$WORK/output $1" 2>&1
}

# Waits for a step, counts it, and says in STEP_OK how it went.
finish() { # NAME
    local name=$1 code=1 ended=$SECONDS result=passed
    wait "${STEP[$name]}" || true
    unset "STEP[$name]"
    if [[ -e "$WORK/output $name" ]]; then
        printf '\n==> %s\n' "$name"
        cat "$WORK/output $name"
    fi
    [[ ! -e "$WORK/ended $name" ]] || read -r code ended < "$WORK/ended $name"
    if ((code == 0)); then
        STEP_OK=1
        PASSED=$((PASSED + 1))
    else
        STEP_OK=0
        FAILED=$((FAILED + 1))
        result=FAILED
    fi
    SUMMARY+=("$(printf '%-6s %5d s   %s' "$result" $((ended - BEGAN[$name])) "$name")")
}

# Runs a step while nothing else is shown.
step() { # NAME COMMAND...
    printf '\n==> %s\n' "$1"
    begin "$@"
    finish "$1"
}

skipped() { # NAME
    FAILED=$((FAILED + 1))
    SUMMARY+=("$(printf '%-6s %5s     %s' FAILED - "$1 (not run: it needs a step that failed)")")
}
