# The steps of `./deploy.sh test`, in their order.

. deploy/test/steps.sh
. deploy/test/tools.sh
. deploy/test/lints.sh
. deploy/test/rust.sh
. deploy/test/deployment.sh
. deploy/test/leftovers.sh

# The console: its types, that its built files are those of its sources, and all pages in a browser. The example site is tested with it.
test_console() {
    export PLAYWRIGHT_SKIP_BROWSER_DOWNLOAD=1 QUORUN_BIN CHROMIUM
    CHROMIUM=$(find_browser)
    QUORUN_BIN=$(cat "$WORK/program")
    (cd node/console/web && npm ci --silent --ignore-scripts && npm run --silent check)
    (cd examples/practice-site && npm ci --silent --ignore-scripts && npm run --silent check && npm run --silent build)
    cd tests/console
    npm ci --silent --ignore-scripts
    npx tsc
    npx playwright test
}

on_second_engine() { # deployment|tests
    TMPDIR=$TEST_TMPDIR tests/platforms/with_engine.sh deploy/test/on_second_engine.sh "$WORK" "$1"
}

run_test_programs() {
    step "tests" run_nextest "tests"
    step "nothing is left behind" check_leftovers
}

# Builds and runs only what the filters select.
run_selected_tests() {
    select_tests "${TEST_FILTERS[@]}"
    step "tests are built" build_selected_tests
    ((STEP_OK)) || return 0
    if grep -qE '^quorun-(tests::cluster|executor::integration)' "$WORK/selected"; then
        require_engine
        note_engine
        step "images" prepare_images
    fi
    if [[ -z ${QUORUN_BIN-} ]] && grep -q '^quorun-tests::cluster' "$WORK/selected"; then
        step "program" build_test_nodes
    fi
    ((! TEST_UPGRADE)) || prepare_last_release
    if ((FAILED == 0)); then
        run_test_programs
    else
        skipped "tests"
    fi
}

# What needs neither the optimized program nor an image, and so can report first.
run_quick_steps() {
    local TEST_TARGETS=(--workspace --lib --bins)
    beside "unit tests and lints are built" build_tests
    step "formatting" check_formatting
    step "scripts and links" check_scripts
    finish "unit tests and lints are built"

    beside "program" in_spare_time build_program
    if [[ -s $WORK/test-programs ]]; then
        step "unit tests" run_nextest "unit tests"
    else
        skipped "unit tests"
    fi
}

# These steps mostly wait, so they run beside the compiler.
run_scripted_steps() { # PROGRAM
    beside "console" test_console
    beside "deployment" try_deployment
    step "clients" clients/test.sh "$1"
    step "installed program" tests/scripts/installed.sh "$1"
    finish "deployment"
    step "monitoring and proxies" deploy/check.sh "$1" monitoring proxies
    step "deployment and release on the second engine" on_second_engine deployment
    finish "console"
}

run_long_steps() { # PROGRAM
    step "adapters for agent benchmarks" clients/test_adapters.sh "$1"
    step "package and chart" deploy/check.sh "$1" package chart
    step "published version" tests/platforms/with_engine.sh tests/scripts/published.sh "$1"
    if [[ $(architecture) == amd64 ]]; then
        step "machine with cgroup v2" tests/platforms/emulated.sh "$1"
    else
        echo "machine with cgroup v2: needs x86-64" >> "$WORK/skipped-tests"
    fi
    # both must find the bugs that a build with the feature `bugs` can switch on
    step "chaos finds the planted bugs" linting_cargo run --locked -p quorun-tests --bin chaos -- --validate
    step "the simulation finds the planted bugs" linting_cargo test --locked -p quorun-sessions --features bugs --lib simulation::planted
}

run_all_tests() {
    local program has_images
    note_engine
    run_quick_steps

    step "images" prepare_images
    has_images=$STEP_OK
    step "settings of deploy.sh" tests/scripts/deploy_settings.sh
    step "refusals of deploy.sh" tests/scripts/first_start.sh
    finish "program"
    if ((! STEP_OK || ! has_images)); then
        skipped "all tests with nodes"
        return
    fi
    program=$(cat "$WORK/program")

    beside "tests and lints are built" in_spare_time build_tests --examples --bench '*'
    run_scripted_steps "$program"
    finish "tests and lints are built"
    if [[ ! -s $WORK/test-programs ]]; then
        skipped "tests"
        return
    fi

    if [[ $TEST_PROFILE == long ]]; then
        step "extra images" ./deploy.sh images --extra
        prepare_last_release
    fi
    TEST_SELECTION=(-E 'not kind(lib) & not kind(bin) & not kind(proc-macro)')
    run_test_programs
    step "tests on the second engine" on_second_engine tests
    [[ $TEST_PROFILE != long ]] || run_long_steps "$program"
}

# Prints what matters most last, because CI may keep only the end of the output.
report() {
    if [[ -s $WORK/skipped-tests ]]; then
        printf '\n==> skipped tests\n'
        cat "$WORK/skipped-tests"
    fi
    summarize
    printf '\n%d s in all\n' "$SECONDS"
    [[ ! -s $WORK/test-report ]] || cat "$WORK/test-report"
    RESULT="$PASSED passed, $FAILED failed"
}

# A test that is killed leaves its folders here. The path is short because those of sockets are limited.
create_test_folder() {
    TEST_TMPDIR=$(mktemp -d /tmp/qt.XXXX)
    chmod 1777 "$TEST_TMPDIR"
}

run_tests() {
    if ((TEST_UPGRADE && ${#TEST_FILTERS[@]} == 0)) && [[ $TEST_PROFILE != long ]]; then
        TEST_FILTERS=(quorun-tests::cluster rolling_upgrade)
    fi
    if ((${#TEST_FILTERS[@]} > 0)); then
        require_tools rust
        [[ ${TEST_FILTERS[*]} != *quorun-tests::cluster* ]] || require_engine
        create_test_folder
        run_selected_tests
    else
        require_tools all
        create_test_folder
        run_all_tests
    fi
    report
}

# Ends and removes what a run of the tests has started, however far it came.
clean_up_tests() {
    if ((${#STEP[@]} > 0)); then
        stop_steps
        RESULT="$PASSED passed, $((FAILED + ${#STEP[@]})) failed"
    fi
    remove_deployment
    remove_leftovers
    [[ $TEST_TMPDIR ]] || return 0
    # programs of the tests leave folders that their owner may not write
    find "$TEST_TMPDIR" -xdev -type d ! -perm -u=rwx -exec chmod u+rwx {} \; || true
    rm -rf --one-file-system "$TEST_TMPDIR"
}
