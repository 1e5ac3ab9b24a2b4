# The suites: everything that the quick tests leave out.

readonly SUITES=(lint cluster sandbox clients deploy containerd upgrade)

# The test programs that `cargo test` leaves out, and the options with which cargo builds them.
readonly SUITE_PROGRAMS=(quorun-judge::integration quorun-tests quorun-tests::cluster)
readonly SUITE_TARGETS=(--package=quorun-{features,judge,tests} --lib --test={cluster,integration})

# The suites that have a directory in tests/tests. It is the first part of their tests' paths.
readonly RUST_SUITES=(cluster sandbox clients upgrade)

# Succeeds if one of these suites is to run.
wants() { # SUITE...
    local suite
    for suite; do
        [[ " ${TEST_SUITES[*]} " != *" $suite "* ]] || return 0
    done
    return 1
}

wants_engine() { wants sandbox clients deploy containerd; }
wants_nodes() { wants_engine || wants quick cluster upgrade; }

# Prints nextest's filter for the tests of a suite, or for the quick tests.
filter_of() { # SUITE|quick
    local directory="(binary_id(=quorun-tests::cluster) & test(#$1::*))"
    case $1 in
        quick) echo "not ($(printf 'binary_id(=%s) | ' "${SUITE_PROGRAMS[@]}") none())" ;;
        cluster) echo "$directory | binary_id(=quorun-tests)" ;;
        sandbox) echo "$directory | binary_id(=quorun-judge::integration)" ;;
        *) echo "$directory" ;;
    esac
}

# Prints the test programs that `cargo test` leaves out.
programs_outside_quick_tests() {
    cargo metadata --format-version 1 --no-deps --locked | jq -r '.workspace_default_members as $default
        | .packages[] | select(.name != "quorun-features") | .name as $package | (.id | IN($default[])) as $is_default
        | .targets[] | select((.test or .kind == ["test"]) and ((.test and $is_default) | not))
        | if .kind == ["lib"] then $package else "\($package)::\(.name)" end'
}

# Prints the tests with nodes whose path begins with no suite.
tests_without_suite() { # LIST_OF_TESTS
    awk -F '\t' -v known=" ${RUST_SUITES[*]} " '$1 == "quorun-tests::cluster" { split($2, path, "::"); if (! index(known, " " path[1] " ")) print $2 }' "$1"
}

# Prints the names in nextest's settings that match no test. It skips a line about a test program that is not built.
stale_filters() { # LIST_OF_TESTS
    local line name
    cut -f 2 "$1" > "$WORK/test-names"
    while read -r line; do
        if [[ $line =~ binary_id\(([^\)]+)\) ]] && ! grep -q "^${BASH_REMATCH[1]}"$'\t' "$1"; then
            continue
        fi
        while read -r name; do
            grep -qE -- "$name" "$WORK/test-names" || echo "$name"
        done < <(grep -oP '\btest\(/?\K[^/)]+' <<< "$line")
    done < <(grep -v '^#' .config/nextest.toml)
}

check_each_test_has_a_suite() {
    local programs tests filters TEST_SELECTION=()
    selected_tests --ignore-default-filter --run-ignored all > "$WORK/all-tests"

    programs=$(programs_outside_quick_tests | awk -v known=" ${SUITE_PROGRAMS[*]} " '! index(known, " " $0 " ")')
    [[ -z $programs ]] || die "no suite in deploy/test/suites.sh has these test programs:"$'\n'"$programs"
    tests=$(tests_without_suite "$WORK/all-tests")
    [[ -z $tests ]] || die "these tests are in no suite's directory of tests/tests:"$'\n'"$tests"
    filters=$(stale_filters "$WORK/all-tests")
    [[ -z $filters ]] || die "these names in .config/nextest.toml match no test:"$'\n'"$filters"
}

run_rust_suite() { # SUITE|quick
    local TEST_SELECTION=(-E "$(filter_of "$1")")
    # a test that needs an engine must fail here even on a host that has one
    [[ $1 != cluster ]] || export DOCKER_HOST=unix://$WORK/no-engine
    list_long_tests "$1"
    run_nextest "$1"
}

# The console: its types, that its built files are those of its sources, and all pages in a browser. The example site is tested with it.
test_console() {
    export PLAYWRIGHT_SKIP_BROWSER_DOWNLOAD=1 QUORUN_BIN CHROMIUM
    CHROMIUM=$(find_browser)
    QUORUN_BIN=$(cat "$WORK/program")
    (cd node/console/web && install_npm_packages && npm run --silent check)
    (cd examples/practice-site && install_npm_packages && npm run --silent check && npm run --silent build)
    cd tests/console
    install_npm_packages
    npx tsc
    npx playwright test
}

on_second_engine() {
    TMPDIR=$TEST_TMPDIR tests/platforms/with_engine.sh deploy/test/on_second_engine.sh "$WORK"
}

# Provides the optimized program, the images and the last release, as far as the suites need them.
prepare_nodes() {
    beside "program" provide_test_program
    if wants_engine; then
        step "images" prepare_images
    fi
    finish "program"
    ! wants upgrade || prepare_last_release
    [[ $TEST_PROFILE != long ]] || ! wants sandbox || step "extra images" ./deploy.sh images --extra
}

run_scripted_steps() { # PROGRAM
    ! wants clients || beside "clients: console" test_console
    ! wants deploy || beside "deploy: one host" try_deployment
    ! wants clients || step "clients: Python and TypeScript" env FORM="$TEST_PROFILE" clients/test.sh "$1"
    if wants clients && [[ $TEST_PROFILE == long ]] && ! has_last_release; then
        echo "Python and TypeScript of the last release's guides: $NO_LAST_RELEASE" >> "$WORK/skipped-tests"
    fi
    if wants deploy; then
        step "deploy: settings" tests/scripts/deploy_settings.sh
        step "deploy: refusals" tests/scripts/first_start.sh
        step "deploy: installed program" tests/scripts/installed.sh "$1"
        finish "deploy: one host"
        step "deploy: monitoring and proxies" deploy/check.sh "$1" monitoring proxies
    fi
    ! wants clients || finish "clients: console"
}

run_rust_steps() {
    local suite
    step "each test has a suite" check_each_test_has_a_suite
    ! wants containerd || step "containerd: second engine" on_second_engine
    for suite in quick cluster upgrade clients; do
        ! wants "$suite" || step "$suite: tests" run_rust_suite "$suite"
    done
    # some of the following tests measure time
    finish_lints
    ! wants sandbox || step "sandbox: tests" run_rust_suite sandbox
}

# `cargo run` takes only one package, and would leave the shared build.
validate_chaos() {
    cargo build --locked --package=quorun-{features,tests} --bin chaos
    "${CARGO_TARGET_DIR:-target}/debug/chaos" --validate
}

run_long_steps() { # PROGRAM
    ! wants clients || step "clients: adapters for agent benchmarks" clients/test_adapters.sh "$1"
    ! wants clients || step "clients: guides on native nodes" env EXECUTOR=native clients/test.sh "$1" -k test_guides
    ! wants deploy || step "deploy: package and chart" deploy/check.sh "$1" package chart
    ! wants containerd || step "containerd: published version" tests/platforms/with_engine.sh tests/scripts/published.sh "$1"
    if wants sandbox && [[ $(architecture) == amd64 ]]; then
        step "sandbox: machine with cgroup v2" tests/platforms/emulated.sh "$1"
    elif wants sandbox; then
        echo "machine with cgroup v2: needs x86-64" >> "$WORK/skipped-tests"
    fi
    # both must find the bugs that a build with the feature `bugs` can switch on
    if wants cluster; then
        step "cluster: chaos finds the planted bugs" validate_chaos
        step "cluster: the simulation finds the planted bugs" \
            cargo test --locked --package=quorun-{features,sessions} --features quorun-sessions/bugs --test simulation planted::
    fi
}

# The optimized build often uses one core, and steps with nodes wait. The tests are compiled in that spare time.
run_suites_with_nodes() {
    local program
    wants quick || TEST_TARGETS=("${SUITE_TARGETS[@]}")
    beside "tests are built" in_spare_time build_test_programs
    prepare_nodes
    if ((FAILED > 0)); then
        finish "tests are built"
        skipped "all tests with nodes"
        return
    fi
    program=$(cat "$WORK/program")

    run_scripted_steps "$program"
    finish "tests are built"
    if ((STEP_OK)); then
        run_rust_steps
    else
        skipped "all tests in Rust"
    fi
    [[ $TEST_PROFILE != long ]] || run_long_steps "$program"
}

run_suites() {
    begin_lints
    ! wants_nodes || run_suites_with_nodes
    finish_lints
}
