# Builds and runs the tests that are written in Rust.

TEST_TMPDIR=
# profile of .config/nextest.toml
TEST_PROFILE=default
# options with which cargo builds the test programs, and with which nextest selects tests from them
TEST_TARGETS=(--workspace --lib --bin=quorun{,-warden} --test='*')
TEST_SELECTION=()
# cargo, for the build that the quick tests and the suites share
TEST_CARGO=(cargo)

# With --strict, Clippy compiles that build. The suite `lint` then has no build of its own.
choose_compiler() { ((! TEST_STRICT)) || TEST_CARGO=(env RUSTC_WORKSPACE_WRAPPER=clippy-driver cargo); }

# Runs a command of cargo, and treats its warnings as findings.
build_without_warnings() { # COMMAND [OPTION]...
    "${TEST_CARGO[@]}" "$@" --locked --color never 2>&1 | tee "$WORK/cargo-$1.log"
    ! grep -qE '^warning: .* generated [0-9]+ warning' "$WORK/cargo-$1.log" || reject_findings warnings
}

# Builds the test programs, and writes nextest's list of them, with which it builds nothing again.
build_test_programs() {
    "${TEST_CARGO[@]}" nextest list "${TEST_TARGETS[@]}" --locked --list-type binaries-only --message-format json > "$WORK/test-programs"
}

# Builds the nodes' program without optimization.
build_test_nodes() {
    "${TEST_CARGO[@]}" build --bin quorun --locked --message-format json-render-diagnostics \
        | jq -r 'select(.target.name == "quorun").executable // empty' > "$WORK/program"
}

# Builds the nodes' optimized program, unless QUORUN_BIN names one.
provide_test_program() {
    if [[ ${QUORUN_BIN-} ]]; then
        realpath -e "$QUORUN_BIN" > "$WORK/program"
        return
    fi
    build_program
    # neither a build in a container nor one with a given warden leaves one
    [[ $(why_not_on_host) || ${QUORUN_WARDEN-} ]] \
        || realpath -e "$(dirname "$(program_path)")/../warden/$(rustc --print host-tuple)/warden/quorun-warden" > "$WORK/warden"
}

# Builds the program of the last release without optimization, once. QUORUN_OLD_BIN names a finished one instead.
build_last_release() {
    local directory=${QUORUN_OLD_BIN%/*}
    [[ ! -x $QUORUN_OLD_BIN ]] || return 0
    [[ $directory == "$PWD/target/release-$LAST_RELEASE" ]] || die "QUORUN_OLD_BIN names $QUORUN_OLD_BIN, which is not a program"
    has_last_release || die "$NO_LAST_RELEASE, or name its program in QUORUN_OLD_BIN"
    unpack_last_release "$directory/tree"
    (cd "$directory/tree" && CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=0 cargo build --locked -p quorun --target-dir target)
    mv "$directory/tree/target/debug/quorun" "$QUORUN_OLD_BIN"
    rm -rf "$directory/tree"
}

prepare_last_release() {
    QUORUN_OLD_BIN=$(realpath -ms "${QUORUN_OLD_BIN:-$PWD/target/release-$LAST_RELEASE/quorun}")
    export QUORUN_OLD_BIN
    step "last release" build_last_release
}

nextest() { # COMMAND [OPTION]...
    cargo nextest "$@" --profile "$TEST_PROFILE" --binaries-metadata "$WORK/test-programs" "${TEST_SELECTION[@]}"
}

# Prints the program and the name of each selected test, with a tab between them.
selected_tests() { # [OPTION]...
    nextest list --message-format json "$@" | jq -r '."rust-suites"[] | ."binary-id" as $program | .testcases // {} | to_entries[]
        | select(.value."filter-match".status == "matches") | "\($program)\t\(.key)"'
}

# Prints the selected tests that are skipped, with their reasons.
skipped_tests() {
    : > "$WORK/reasons"
    QUORUN_IGNORED_TESTS=$WORK/reasons selected_tests --run-ignored only > "$WORK/ignored"
    awk -F '\t' 'FILENAME == ARGV[1] { reason[$1] = $2; next }
        { print $2 " in " $1 ": " ($2 in reason ? reason[$2] : "runs only on request") }' "$WORK/reasons" "$WORK/ignored"
}

export_test_settings() {
    local interpreter
    # where python3 is a script that looks for an interpreter, each of many thousand jobs would pay for looking
    interpreter=$(python3 -c 'import os, sys; print(os.path.dirname(os.path.realpath(sys.executable)))')
    export PATH=$interpreter:$PATH TMPDIR=$TEST_TMPDIR QUORUN_TEST_CLUSTERS=$WORK/test-clusters
    if [[ -s $WORK/program ]]; then
        QUORUN_BIN=$(cat "$WORK/program")
        export QUORUN_BIN
    fi
    if [[ -s $WORK/warden ]]; then
        QUORUN_TEST_WARDEN=$(cat "$WORK/warden")
        export QUORUN_TEST_WARDEN
    fi
    # the short run has fixed seeds; the long one searches with new cases
    if [[ $TEST_PROFILE == long ]]; then
        export SEEDS=${SEEDS:-30}
    else
        export PROPTEST_RNG_SEED=${PROPTEST_RNG_SEED:-1}
    fi
}

# Runs the selected tests, and adds their outcome to the report.
run_nextest() { # TITLE
    local skipped junit=target/nextest/$TEST_PROFILE/junit.xml code=0
    export_test_settings
    rm -f "$junit"
    skipped=$(skipped_tests | tee -a "$WORK/skipped-tests" | wc -l)
    nextest run || code=$?
    [[ ! -e $junit ]] || tests/scripts/test_report.py "$junit" "$1" "$skipped" >> "$WORK/test-report"
    return "$code"
}

# Sets TEST_TARGETS and TEST_SELECTION. A word is a crate, a test program (CRATE::PROGRAM), or else a part of a test's name.
select_tests() { # WORD...
    local word members crates=() programs=() names=()
    members=$(cargo metadata --format-version 1 --no-deps --locked | jq -r '.packages[].name')
    for word; do
        if ! grep -qxF -- "${word%%::*}" <<< "$members"; then
            names+=("$word")
        elif [[ $word == *::* ]]; then
            programs+=("--test=${word#*::}")
            TEST_SELECTION+=(-E "binary_id(=$word)")
        else
            crates+=("--package=$word")
            TEST_SELECTION+=(-E "package(=$word)")
        fi
    done
    TEST_SELECTION+=(-- "${names[@]}")
    if ((${#crates[@]} == 0 && ${#programs[@]} > 0)); then
        TEST_TARGETS=(--workspace "${programs[@]}")
    elif ((${#crates[@]} > 0 && ${#programs[@]} == 0)); then
        TEST_TARGETS=(--package=quorun-features "${crates[@]}" --tests)
        [[ " $* " != *" quorun-judge "* ]] || TEST_TARGETS=(--package=quorun-features "${crates[@]}" --lib --bins --test='*')
    fi
}

build_selected_tests() {
    build_test_programs
    selected_tests --run-ignored all > "$WORK/selected"
    [[ -s $WORK/selected ]] || die "no test matches ${TEST_FILTERS[*]}; a suite needs --suite, and tests of the long run need --long"
}
