# `./deploy.sh test`: the quick tests, the tests that words select, or suites.

. deploy/test/steps.sh
. deploy/test/tools.sh
. deploy/test/lints.sh
. deploy/test/last_release.sh
. deploy/test/rust.sh
. deploy/test/deployment.sh
. deploy/test/leftovers.sh
. deploy/test/quick.sh
. deploy/test/suites.sh
. deploy/test/short_forms.sh

TEST_SUITES=()

# Builds and runs only what the filters select.
run_selected_tests() {
    select_tests "${TEST_FILTERS[@]}"
    step "tests are built" build_selected_tests
    ((STEP_OK)) || return 0
    if selection_needs_engine; then
        require_test_engine
        step "images" prepare_images
    elif grep -q $'\tcontainer::' "$WORK/selected" && has_suitable_engine; then
        require_test_engine
        step "small image" prepare_python_image
    fi
    if [[ -z ${QUORUN_BIN-} ]] && grep -q '^quorun-tests::cluster' "$WORK/selected"; then
        step "program" build_test_nodes
    fi
    ((! TEST_UPGRADE)) || prepare_last_release
    if ((FAILED == 0)); then
        step "tests" run_nextest "tests"
    else
        skipped "tests"
    fi
}

selection_needs_engine() {
    local TEST_SELECTION=(-E "($(filter_of sandbox)) | ($(filter_of clients))")
    selected_tests --run-ignored all > "$WORK/with-engine"
    grep -qxFf "$WORK/with-engine" "$WORK/selected"
}

name_omitted_suites() {
    local suite omitted=()
    for suite in "${SUITES[@]}"; do
        wants "$suite" || omitted+=("$suite")
    done
    ((${#omitted[@]} == 0)) || printf '\nsuites left out: %s (./deploy.sh test --suite NAME)\n' "${omitted[*]}"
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
    name_long_parts
    name_omitted_suites
    RESULT="steps: $PASSED passed, $FAILED failed"
}

# A test that is killed leaves its directories here. The path is short because those of sockets are limited.
create_test_directory() {
    TEST_TMPDIR=$(mktemp -d /tmp/qt.XXXX)
    chmod 1777 "$TEST_TMPDIR"
}

# Sets TEST_SUITES from these names, --long and --upgrade.
choose_suites() { # [NAME]...
    local suite
    for suite; do
        printf '%s\n' quick "${SUITES[@]}" | grep -xF -- "$suite" > /dev/null \
            || misuse "there is no suite \"$suite\"; choose from quick,$(IFS=, && echo "${SUITES[*]}")"
    done
    TEST_SUITES=("$@")
    if ((${#TEST_FILTERS[@]} > 0)); then
        (($# == 0)) || misuse "--suite does not go with \"${TEST_FILTERS[0]}\"; separate several suites with commas"
    elif (($# == 0)) && [[ $TEST_PROFILE == long ]]; then
        TEST_SUITES=(quick "${SUITES[@]}")
    elif ((TEST_UPGRADE)); then
        TEST_SUITES+=(upgrade)
    fi
}

run_tests() {
    require_tools
    choose_compiler
    create_test_directory
    if ((${#TEST_FILTERS[@]} > 0)); then
        run_selected_tests
    elif ((${#TEST_SUITES[@]} > 0)); then
        run_suites
    else
        run_quick_tests
    fi
    step "nothing is left behind" check_leftovers
    report
}

# Ends and removes what a run of the tests has started, however far it came.
clean_up_tests() {
    if ((${#STEP[@]} > 0)); then
        stop_steps
        RESULT="steps: $PASSED passed, $((FAILED + ${#STEP[@]})) failed"
    fi
    remove_deployment
    remove_leftovers
    [[ $TEST_TMPDIR ]] || return 0
    # programs of the tests leave directories that their owner may not write
    find "$TEST_TMPDIR" -xdev -type d ! -perm -u=rwx -exec chmod u+rwx {} \; || true
    rm -rf --one-file-system "$TEST_TMPDIR"
}
