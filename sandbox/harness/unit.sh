#!/bin/bash
# Builds and runs unit tests. The first argument names a function below. Reports go to stdout, and all else to stderr.
exec 3>&1 >&2
programs=() names=() marked='' harnesses=$(cd "${0%/*}" && pwd)
begun=0 results=0 nl=$'\n'

# Sets `escaped` to a name as TAP writes it.
escape() { # NAME
    escaped=${1//\\/\\\\}
    escaped=${escaped//#/\\#}
}

# Prints the result of a test. A harness that needs the earlier results creates the file for them.
pass_on() { # LINE
    is_running=0 results=$((results + 1))
    printf '%s\n' "$1" >&3
    [[ ! -e $harnesses/reported ]] || printf '%s\n' "$1" >> "$harnesses/reported"
}

# Passes on the report of a harness until that ends. Fails if a test has used its time.
follow() { # PID [WALL_MS]
    local line status timeout
    while true; do
        timeout=()
        if ((is_running && $# > 1)); then timeout=(-t $((($2 + 999) / 1000))); fi
        IFS= read -r "${timeout[@]}" -u 4 line
        status=$?
        if ((status > 128)); then
            kill -KILL -- "-$1"
            return 1
        fi
        ((status == 0)) || return 0

        case $line in
            '# begin: '*)
                # A test that pauses gives its place to the next one.
                current=${line#'# begin: '} begun=$((begun + ! is_running)) is_running=1
                printf '# begin: %s %s\n' $begun "$current" >&3
                ;;
            '# late') return 1 ;;
            '# spent') is_spent=1 ;;
            '# end') is_complete=1 ;;
            'ok '* | 'not ok '*) pass_on "$line" ;;
            *) printf '%s\n' "$line" >&3 ;;
        esac
    done
}

# Runs a harness, and again after each test that has ended it or used its time. The harness prints `# begin: NAME` before a
# test and `# end` after the last one, and passes over the first $QUORUN_BEGUN tests.
supervise() { # LIMIT_MS COMMAND...
    local limit_ms=$1 pid is_late code
    is_complete=0 is_spent=0
    while ((! is_spent)); do
        is_running=0
        # An image without Python gets a limit of wall-clock time. `timeout` only gives the harness a process group.
        local timer=(python3 -IS "$harnesses/unit_timer.py" "$limit_ms") wall_ms=()
        command -v python3 > /dev/null || timer=(timeout 1d) wall_ms=("$limit_ms")

        exec 4< <(QUORUN_BEGUN=$begun exec "${timer[@]}" "${@:2}" 3>&- 4<&-)
        pid=$!
        follow $pid "${wall_ms[@]}"
        is_late=$?
        wait $pid 2> /dev/null
        code=$?
        ((is_running)) || break

        pass_on "not ok - $current"
        if ((is_late)); then
            printf '# timeout\n# | it took more than %s ms\n' "$limit_ms"
        elif ((code > 128)); then
            printf '# crash\n# | ended by signal %s\n' $((code - 128))
        else
            printf '# crash\n# | the program exited with code %s\n' $code
        fi
    done >&3
    ((! is_spent)) || echo '# spent' >&3
    ((! is_complete)) || echo "1..$results" >&3
    exit $code
}

# Goes on where another sandbox has ended.
resume() { # BEGUN RESULTS LINES_OF_THE_RESULTS COMMAND...
    begun=$1 results=$2
    [[ ! $3 ]] || printf '%s\n' "$3" > "$harnesses/reported"
    "${@:4}"
}

# Adds the tests of a program, whose names are the lines of stdin.
announce() { # PROGRAM
    while IFS= read -r name; do
        programs+=("$1") names+=("$name")
        escape "$name"
        ((QUORUN_BEGUN)) || echo "# test: $escaped" >&3
    done
}

# Prints the functions in these sources whose first statement matches a pattern.
beginning_with() { # PATTERN FILE...
    sed -E 's,(^|[[:space:]{])//.*,\1,' -- "${@:2}" | tr -d '\r\n' | grep -aoE "\\w+\\s*\\([^(){}]*\\)\\s*\\{\\s*($1)" | grep -aoE '^\w+'
}

# Runs one test, and with $QUORUN_SUBTESTS adds the results of its subtests to its output.
with_subtests() { # FRAMEWORK COMMAND...
    if [[ $QUORUN_SUBTESTS ]]; then exec python3 -I "$harnesses/unit_subtests.py" "$@"; else exec "${@:2}"; fi
}

# Runs a command, and sets `code` and `output`. Of a long output, that has the beginning and the end.
capture() { # COMMAND...
    exec 5< <("$@" 2>&1 3>&-)
    local pid=$!
    if LC_ALL=C read -r -N 1000000 -u 5 output; then output+=$(tail -c 1000000 <&5); fi
    exec 5<&-
    wait $pid 2> /dev/null
    code=$?
}

# Runs each test in a process of its own. It must print its success, because a submission can exit with 0. The lines of
# `marked` are the tests that their own files skip. A test that passes costs no further process, because each takes longer
# than most tests. SUCCESS is matched against the whole output, and NOISE against each line.
each() { # FUNCTION SUCCESS NOISE
    for ((n = QUORUN_BEGUN; n < ${#names[@]}; n++)); do
        escape "${names[n]}"
        name=$escaped subtests=''
        echo "# begin: $name"
        capture "$1" "${programs[n]}" "${names[n]}" $((n + 1))
        # The submission can print such a line too, but not behind the list.
        if [[ $QUORUN_SUBTESTS && $1 == one_of_@(catch2|doctest) ]] && grep -aqx '# subtests' <<< "$output"; then
            subtests=$(tac <<< "$output" | sed '/^# subtests$/,$d' | tac | grep -aE '^# (subtest:|\|) ')
            output=$(sed '/^# subtests$/,$d' <<< "$output")
        fi
        if ((code == 0)) && [[ $nl$output$nl =~ $2 ]]; then
            echo "ok - $name"
        elif ((code == 0)) && [[ $nl$marked$nl == *"$nl${names[n]}$nl"* || $output == *"${nl}test cases: 1 | 1 failed as expected"* ]]; then
            echo "ok - $name # TODO"
        else
            echo "not ok - $name"
            ((code != 0)) || echo "# | skipped, or ended early"
            ((code <= 128)) || echo "# | ended by signal $((code - 128))"
            grep -avE -e "^\s*$|$3" <<< "$output" | sed -n '1,30s/^/# | /p' | cut -c -1000
        fi
        [[ ! $subtests ]] || printf '%s\n' "$subtests"
    done >&3
    echo '# end' >&3
}

# Begins a build with the results of an earlier one. They are newer than the files that both have, and older than the others.
reuse() { # DIRECTORY COMMAND...
    if tar -xf "$harnesses/built.tar"; then xargs -0 touch -d @1 < "$harnesses/unchanged"; else rm -rf "$1"; fi
    rm "$harnesses/built.tar" "$harnesses/unchanged"
    "${@:2}"
}

# Runs a command of GCC, and keeps the object of each source. Only `-o` may have its value in the next word.
build_objects() { # COMMAND...
    local options=() sources=() languages=() linked=() language=-xnone word previous='' n object status=0
    for word in "${@:2}"; do
        if [[ $word == -o || $previous == -o ]]; then
            linked+=("$word")
        elif [[ $word == -x* ]]; then
            language=$word
        elif [[ $word == -* ]]; then
            options+=("$word") linked+=("$word")
        else
            sources+=("$word") languages+=("${language%-xnone}") linked+=("__quorun__/objects/${word#./}.o")
        fi
        previous=$word
    done

    for n in "${!sources[@]}"; do
        object=__quorun__/objects/${sources[n]#./}.o
        [[ ! $object -nt ${sources[n]} ]] || continue
        mkdir -p "${object%/*}" && "$1" "${options[@]}" -c -o "$object" ${languages[n]:+"${languages[n]}"} "${sources[n]}" || status=1
    done
    ((status == 0)) && "$1" "${linked[@]}"
}

build_go() { # [ARGUMENT_OF_GO...] -- FILE...
    local options=()
    while [[ $1 != -- ]]; do
        options+=("$1")
        shift
    done
    shift

    [[ -e go.mod ]] || go mod init solution 2> /dev/null
    # Debian's libraries have no version, so only a GOPATH finds them.
    if [[ ! -e vendor ]] && grep -qrE --include='*.go' '"github.com/(stretchr/testify|emirpasic/gods)/' .; then
        place=$PWD/__quorun__/src/$(sed -nE 's/^module\s+"?([^"[:space:]]+).*/\1/p' go.mod)
        mkdir -p "${place%/*}" && ln -s "$PWD" "$place"
        GOFLAGS=-gcflags=-lang=$(go env GOVERSION | grep -oE '^go[0-9]+\.[0-9]+')
        export GOFLAGS GO111MODULE=off GOPATH=/usr/share/gocode:$PWD/__quorun__
    fi
    for file; do
        [[ $file != *_test.go || -e ${file%/*}/quorun.test ]] || go test -c -vet=off -ldflags='-s -w' "${options[@]}" -o "${file%/*}/quorun.test" "${file%/*}" || exit
    done
}

one_of_go() { cd "${1%/*}" && exec ./quorun.test -test.v -test.run "^$2\$"; }

run_go() { # FILE...
    shopt -s globstar
    for program in ./**/quorun.test; do
        # GOPATH has a link to this directory.
        [[ $program != ./__quorun__/* ]] || continue
        # TestMain can print lines of its own.
        listed=$(cd "${program%/*}" && ./quorun.test -test.list . | grep -E '^(Test|Example|Fuzz)([^a-z[:space:][:punct:]]|_|$)([^[:space:][:punct:]]|_)*$') || stop
        announce "$program" <<< "$listed"
    done
    marked=$(beginning_with '\w+\.Skip(f|Now)?\(' "$@")

    if ! command -v python3 > /dev/null; then
        each one_of_go "--- PASS: [^/ $nl]+ \\(" '^=== |--- PASS|^FAIL$'
        return
    fi
    local tests=()
    for n in "${!names[@]}"; do tests+=("${programs[n]}" "${names[n]}"); done
    : >> "$harnesses/reported"
    QUORUN_MARKED=$marked exec python3 -IS -X utf8 "$harnesses/unit_go.py" "$harnesses/reported" "${tests[@]}" >&3 3>&-
}

# Ends a run whose tests cannot all be listed.
stop() {
    echo 'Bail out!' >&3
    exit 1
}

build_cargo() { # ENTRYPOINT EDITION TARGETS [ARGUMENT_OF_RUSTC...]
    [[ -e Cargo.toml ]] || printf '[package]\nname = "solution"\nedition = "%s"\n' "$2" > Cargo.toml
    if [[ ! -e src/lib.rs && ! -e src/main.rs ]]; then
        mkdir -p src
        [[ -e lib.rs ]] || mv "$1" lib.rs
        find . -maxdepth 1 -name '*.rs' ! -name build.rs -exec mv -t src {} +
    fi
    export CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=0
    if (($# > 3)); then
        CARGO_ENCODED_RUSTFLAGS=$(IFS=$'\x1f' && echo "${*:4}")
        export CARGO_ENCODED_RUSTFLAGS
    fi
    built=$(cargo test -q --offline --no-run "$3" --message-format=json-render-diagnostics) || exit
    sed -nE 's|.*"profile":\{[^}]*"test":true.*"executable":".*/(target/[^"]*)".*|\1|p' <<< "$built" | sort > quorun.test
}

one_of_cargo() { exec "$1" --exact "$2"; }

run_cargo() {
    mapfile -t built_programs < quorun.test
    for program in "${built_programs[@]}"; do
        announce "$program" < <("$program" --list | sed -n 's/: test$//p')
        marked+=$'\n'$("$program" --list --ignored | sed -n 's/: test$//p')
    done
    each one_of_cargo "${nl}test result: ok\\. 1 passed" '^(running |test |failures:|---- |note: run)'
}

one_of_catch2() { with_subtests catch2 "$1" "${filters[$3 - 1]}"; }

run_catch2() {
    # Version 2 knows the first option, and version 3 the others.
    listed=$(./main --list-test-names-only 2> /dev/null)
    [[ $listed ]] || listed=$(./main --list-tests --verbosity quiet)
    announce ./main < <(grep . <<< "$listed")
    mapfile -t filters < <(printf '%s\n' "${names[@]}" | sed 's/[^[:alnum:] ]/\\&/g')
    each one_of_catch2 "$nl(# passed$nl|All tests passed|test cases: 1 \\| 1 passed)" \
        '^([-~=.]{20}|Filters:|Random|Run with|main is a|test cases:|assertions:)'
}

one_of_doctest() { [[ $nl$marked$nl == *"$nl$2$nl"* ]] || with_subtests doctest "$1" --no-skip --first="$3" --last="$3"; }

list_doctest() { ./main "$@" --list-test-cases | sed -n '/^=====/,/^=====/{//!p}'; }

run_doctest() {
    listed=$(list_doctest --no-skip)
    if [[ $listed == *'[doctest] test cases:'* ]]; then
        echo 'quorun: error: the main of the tests must pass its arguments to doctest::Context' >&2
        stop
    fi
    announce ./main < <(grep . <<< "$listed")
    marked=$(list_doctest --no-skip | grep -vxFf <(list_doctest))
    each one_of_doctest "$nl(# passed$nl|\\[doctest\\] Status: SUCCESS)" '^(\[doctest\]|=====)'
}

one_of_googletest() { exec "$1" --gtest_filter="$2" --gtest_color=no; }

run_googletest() {
    listed=$(./main --gtest_list_tests) || stop
    listed=$(awk '/^[^ ]+\.( |$)/ { suite = $1 } /^  [^ ]/ && suite { print suite $1 }' <<< "$listed")
    announce ./main < <(grep . <<< "$listed")
    marked=$(grep -E '(^|[./])DISABLED_' <<< "$listed")
    each one_of_googletest "$nl\\[  PASSED  \\] 1 test" '^(\[[ =A-Z-]{10}\]|Running main|Note: Google| 1 FAILED)'
}

run_unity() { # FILE...
    announce ./main < <(sed -nE 's/^\s*RUN_TEST\s*\(\s*(\w+).*/\1/p' "$@")
    marked=$(beginning_with TEST_IGNORE "$@")
    set -o pipefail
    # Bash reads slowly, so it gets only the lines that may be Unity's.
    stdbuf -oL ./main 3>&- | LC_ALL=C stdbuf -oL sed -E -e '/:(PASS|FAIL|IGNORE)|# begin: | Failures/b' -e 'w /dev/stderr' -e d | while IFS= read -r line; do
        if [[ $line =~ :[0-9]+:([^:]+):(PASS|FAIL|IGNORE):?(.*) ]]; then
            name=${BASH_REMATCH[1]}
            case ${BASH_REMATCH[2]} in
                PASS) echo "ok - $name" ;;
                IGNORE) grep -qxF -e "$name" <<< "$marked" && echo "ok - $name # TODO" || echo "ok - $name # SKIP" ;;
                FAIL) printf 'not ok - %s\n# | %s\n' "$name" "${BASH_REMATCH[3]}" ;;
            esac >&3
        elif [[ $line =~ \#\ begin:\ .* ]]; then
            echo "${BASH_REMATCH[0]}" >&3
        elif [[ $line =~ ^[0-9]+\ Tests\ [0-9]+\ Failures ]]; then
            echo '# end' >&3
        else
            echo "$line"
        fi
    done
}

# Runs a harness that writes its report to descriptor 3, so that the submission's output stays out of it.
apart() { exec "$@"; }

"$@"
