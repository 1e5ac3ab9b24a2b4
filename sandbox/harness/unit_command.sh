#!/bin/bash
# Runs the tests' own command. The first argument names a function below, which prints its report.
export QUORUN_HARNESSES=$PWD/__quorun__

with_printed_report() { "$@"; }

# shellcheck disable=SC2086
with_report_files() { # PATTERN COMMAND...
    local IFS='' code
    # The submission may have brought a report.
    rm -f -- $1
    "${@:2}" >&2
    code=$?
    for file in $1; do
        [[ ! -f $file ]] || { cat -- "$file" && echo; }
    done
    exit $code
}

# The exit code alone shows nothing, because the submission can end the tester with 0.
with_exit_code() { # TEXT COMMAND...
    local output code
    output=$(mktemp)
    echo '# test: command'
    "${@:2}" &> "$output"
    code=$?
    head -c 65536 "$output" >&2

    if ((code == 0)) && grep -aqF -e "$1" "$output"; then
        echo 'ok - command'
        exit
    fi

    echo 'not ok - command'
    if ((code == 0)); then echo '# | it exited with 0 without printing its text of success'; else echo "# | exit code $code"; fi
    tail -c 900 "$output" | sed 's/^/# | /'
    exit $code
}

if [[ -e $QUORUN_HARNESSES/unit_tester.sh ]]; then
    install -D "$QUORUN_HARNESSES/unit_tester.sh" "$QUORUN_HARNESSES/bin/quorun-tester"
    PATH+=:$QUORUN_HARNESSES/bin
fi

"$@"
