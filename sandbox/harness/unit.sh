#!/bin/bash
# Builds and runs unit tests. The first argument names a function below. Reports go to stdout, and all else to stderr.
exec 3>&1 >&2
programs=() names=()

escaped() {
    local name=${1//\\/\\\\}
    printf %s "${name//#/\\#}"
}

# Adds the tests of a program, whose names are the lines of stdin.
announce() { # PROGRAM
    while IFS= read -r name; do
        programs+=("$1") names+=("$name")
        echo "# test: $(escaped "$name")" >&3
    done
}

# Runs each test in a process of its own. It must print its success, because a submission can exit with 0.
each() { # FUNCTION SUCCESS NOISE
    for n in "${!names[@]}"; do
        output=$("$1" "${programs[n]}" "${names[n]}" $((n + 1)) 2>&1 3>&-)
        code=$?
        if ((code == 0)) && grep -qE -e "$2" <<< "$output"; then
            echo "ok - $(escaped "${names[n]}")"
        else
            echo "not ok - $(escaped "${names[n]}")"
            ((code != 0)) || echo "# | skipped, or ended early"
            ((code <= 128)) || echo "# | ended by signal $((code - 128))"
            grep -avE -e "^\s*$|$3" <<< "$output" | sed -n '1,30s/^/# | /p' | cut -c -1000
        fi >&3
    done
}

build_go() { # FILE...
    [[ -e go.mod ]] || go mod init solution 2> /dev/null
    for file; do
        [[ $file != *_test.go || -e ${file%/*}/quorun.test ]] || go test -c -vet=off -ldflags='-s -w' -o "${file%/*}/quorun.test" "${file%/*}" || exit
    done
}

one_of_go() { cd "${1%/*}" && ./quorun.test -test.v -test.run "^$2\$"; }

run_go() {
    shopt -s globstar
    for program in ./**/quorun.test; do
        listed=$("$program" -test.list . | grep -E '^(Test|Example|Fuzz)\S*$') || stop
        announce "$program" <<< "$listed"
    done
    each one_of_go '--- PASS: [^/ ]+ \(' '^=== |--- PASS|^FAIL$'
}

# Ends a run whose tests cannot all be listed.
stop() {
    echo 'Bail out!' >&3
    exit 1
}

build_cargo() { # ENTRYPOINT EDITION
    [[ -e Cargo.toml ]] || printf '[package]\nname = "solution"\nedition = "%s"\n' "$2" > Cargo.toml
    if [[ ! -e src/lib.rs && ! -e src/main.rs ]]; then
        mkdir -p src
        [[ -e lib.rs ]] || mv "$1" lib.rs
        find . -maxdepth 1 -name '*.rs' ! -name build.rs -exec mv -t src {} +
    fi
    export CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=0
    built=$(cargo test -q --offline --no-run --test '*' --message-format=json-render-diagnostics) || exit
    sed -nE 's|.*"kind":\["test"\].*"executable":".*/(target/[^"]*)".*|\1|p' <<< "$built" | sort > quorun.test
}

one_of_cargo() { "$1" --exact "$2"; }

run_cargo() {
    mapfile -t built_programs < quorun.test
    for program in "${built_programs[@]}"; do
        announce "$program" < <("$program" --list | sed -n 's/: test$//p')
    done
    each one_of_cargo '^test result: ok\. 1 passed' '^(running |test |failures:|---- |note: run)'
}

# shellcheck disable=SC2001
one_of_catch2() { "$1" "$(sed 's/[^[:alnum:] ]/\\&/g' <<< "$2")"; }

run_catch2() {
    # Version 2 knows the first option, and version 3 the others.
    listed=$(./main --list-test-names-only 2> /dev/null)
    [[ $listed ]] || listed=$(./main --list-tests --verbosity quiet)
    announce ./main < <(grep . <<< "$listed")
    each one_of_catch2 '^All tests passed|^test cases: 1 \| 1 passed' '^([-~=.]{20}|Filters:|Random|Run with|main is a|test cases:|assertions:)'
}

one_of_doctest() { "$1" --no-skip --first="$3" --last="$3"; }

run_doctest() {
    announce ./main < <(./main --no-skip --list-test-cases | sed -n '/^=====/,/^=====/{//!p}')
    each one_of_doctest '^\[doctest\] Status: SUCCESS' '^(\[doctest\]|=====)'
}

run_unity() { # FILE...
    announce ./main < <(sed -nE 's/^\s*RUN_TEST\s*\(\s*(\w+).*/\1/p' "$@")
    set -o pipefail
    stdbuf -oL ./main 3>&- | while IFS= read -r line; do
        if [[ $line =~ :[0-9]+:([^:]+):(PASS|FAIL|IGNORE):?(.*) ]]; then
            case ${BASH_REMATCH[2]} in
                PASS) echo "ok - ${BASH_REMATCH[1]}" ;;
                IGNORE) echo "ok - ${BASH_REMATCH[1]} # SKIP" ;;
                FAIL) printf 'not ok - %s\n# | %s\n' "${BASH_REMATCH[1]}" "${BASH_REMATCH[3]}" ;;
            esac >&3
        elif [[ $line =~ ^([0-9]+)\ Tests\ [0-9]+\ Failures ]]; then
            echo "1..${BASH_REMATCH[1]}" >&3
        else
            echo "$line"
        fi
    done
}

# Runs a command that writes its report to the files that match a pattern.
# shellcheck disable=SC2086
with_report() { # PATTERN COMMAND...
    local IFS=
    rm -f -- $1
    "${@:2}" 3>&-
    code=$?
    cat -- $1 >&3
    exit $code
}

"$@"
