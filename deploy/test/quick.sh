# The quick tests: those of a plain `cargo test`.

# Ends a run in which a test hangs. cargo names such a test after a minute.
readonly QUICK_SECONDS=1800

# Runs the tests, and adds their outcome to the report.
run_cargo_test() {
    local code=0 log=$WORK/cargo-test.log
    export_test_settings
    # Not through a pipe, which a test that hangs would keep open.
    : > "$log"
    timeout --foreground "$QUICK_SECONDS" "${TEST_CARGO[@]}" test --locked --no-fail-fast -- --color never >> "$log" 2>&1 &
    tail -n +1 -f -s 0.1 --pid "$!" "$log"
    wait "$!" || code=$?

    sed -nE 's/^test ([^ ]+) +\.\.\. ignored(, | )?/\1: /p' "$log" >> "$WORK/skipped-tests"
    awk '/^test .* \.\.\. FAILED/ { print "FAILED: " $2 }
        /^test result: / { passed += $4; failed += $6; skipped += $8 }
        END { printf "\nquick tests: %d passed, %d failed, %d skipped\n", passed, failed, skipped }' "$log" >> "$WORK/test-report"
    ((code != 124)) || die "the tests have not ended within $QUICK_SECONDS s"
    if [[ -e $WORK/volumes-before ]] && grep '^container::' "$WORK/skipped-tests"; then
        die "an engine answers, but no job has run in a container"
    fi
    return "$code"
}

has_suitable_engine() { ((INSTALL)) || { engine_answers && ! is_podman && (check_engine); }; }

run_quick_tests() {
    local is_built has_engine=0
    if has_suitable_engine; then
        has_engine=1
        require_test_engine
        beside "small image" prepare_python_image
    else
        say "no suitable Docker engine answers, so no job runs in a container"
    fi

    step "tests are built" build_without_warnings test --no-run
    is_built=$STEP_OK
    ((! has_engine)) || finish "small image"
    if ((is_built)); then
        step "quick tests" run_cargo_test
    else
        skipped "quick tests"
    fi
}
