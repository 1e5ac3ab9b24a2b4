# The steps of `./deploy.sh test`.

. deploy/lib/leftovers.sh

TEST_PROJECT=
TEST_IMAGE=
TEST_TMPDIR=
# profile of .config/nextest.toml
TEST_PROFILE=default
# options with which cargo builds the test programs, and with which nextest selects tests from them
TEST_TARGETS=(--workspace --tests)
TEST_SELECTION=()
# the version from which a cluster can be upgraded while it runs
readonly LAST_RELEASE=c3814e9e2974767f916ffd4d150f11276d083fc6
# also the oldest version that .config/nextest.toml accepts
readonly NEXTEST_VERSION=0.9.132

first_jobs() {
    local node
    for node in node1 node2 node3; do
        first_job "$node"
    done
}

replace_removed_node() {
    local answer end=$((SECONDS + READY_SECONDS))
    answer=$(http 20 DELETE "$(address_of node1)" /v1/cluster/nodes/2)
    [[ $answer == 200* ]] || die "node 2 could not be removed: $answer"
    while is_ready node2; do
        ((SECONDS < end)) || die "node 2 was removed and is still ready"
        sleep 0.5
    done
    replace node2
}

# A changed setting has to reach every node, and a second run has to replace none.
upgrade_all_nodes() {
    local node containers
    export QUORUN_MAX_QUEUE=4321
    upgrade_nodes
    for node in node1 node2 node3; do
        [[ "$(compose exec -T "$node" printenv QUORUN_MAX_QUEUE)" == 4321 ]] || die "the upgrade has left out $node"
    done
    containers=$(compose ps -q)
    upgrade_nodes
    [[ "$(compose ps -q)" == "$containers" ]] || die "an upgrade without a change has replaced nodes"
    first_job node1
}

# Gives the deployment that is tested names, ports, volumes and an image of its own: a cluster that the user runs is not
# touched.
separate_deployment() {
    # settings are for the cluster that the user runs; what says where the engine is holds for this one too
    local socket
    socket=$(setting QUORUN_DOCKER_SOCKET)
    unset "${!QUORUN_@}" COMPOSE_PROJECT_NAME COMPOSE_FILE
    [[ -z $socket ]] || export QUORUN_DOCKER_SOCKET=$socket
    export QUORUN_NODE_IMAGE=$TEST_IMAGE QUORUN_CLUSTER=$TEST_PROJECT
    read -r QUORUN_HTTP_PORT_1 QUORUN_HTTP_PORT_2 QUORUN_HTTP_PORT_3 < <(free_ports 3 | xargs)
    export QUORUN_HTTP_PORT_1 QUORUN_HTTP_PORT_2 QUORUN_HTTP_PORT_3
    : > "$WORK/empty.env"
    COMPOSE_OPTIONS=(--env-file "$WORK/empty.env" -p "$TEST_PROJECT" -f docker-compose.yaml)
}

# Deploys three nodes, has each run a job, lets a removed one come back, upgrades them, and removes them.
try_deployment() {
    local id ids left
    separate_deployment
    prepare_node "$(cat "$WORK/program")"
    start_cluster
    first_jobs
    check_guards
    replace_removed_node
    upgrade_all_nodes
    ids=$(cluster_ids)
    stop_cluster --volumes
    left=$(
        docker ps -a -q --filter "label=com.docker.compose.project=$TEST_PROJECT"
        docker volume ls -q --filter "label=com.docker.compose.project=$TEST_PROJECT"
        docker network ls -q --filter "label=com.docker.compose.project=$TEST_PROJECT"
        for id in $ids; do
            sandboxes_of "$id"
        done
    )
    [[ -z $left ]] || die "the deployment left something behind: $left"
}

# What some tests need beside the tree: a Python that can make an environment. They put their packages into it themselves,
# below target/.
prepare_python() {
    if have python3 && python3 -c 'import ensurepip, venv' 2> /dev/null; then
        return
    fi
    ((INSTALL)) \
        || die "python3 with venv is missing, and the tests need it; run again with --install-engine (Debian or Ubuntu, as root), or install python3-venv"
    apt_install python3-venv
    python3 -c 'import ensurepip, venv'
}

# Node.js with npm, for everything in TypeScript.
prepare_npm() {
    if have node && have npm; then
        return
    fi
    ((INSTALL)) \
        || die "node and npm are missing, and the tests need them; run again with --install-engine (Debian or Ubuntu, as root), or install nodejs and npm"
    apt_install nodejs npm
}

# The browser in which the console is tested.
prepare_browser() {
    have chromium || {
        ((INSTALL)) || die "chromium is missing, and the tests need it; run again with --install-engine (Debian), or install it"
        apt_install chromium chromium-sandbox fonts-dejavu-core
    }
}

# The console: its types, that its built files are those of its sources, and all pages in a browser.
test_console() {
    export PLAYWRIGHT_SKIP_BROWSER_DOWNLOAD=1 QUORUN_BIN CHROMIUM
    prepare_browser
    CHROMIUM=$(command -v chromium)
    QUORUN_BIN=$(cat "$WORK/program")
    (cd node/console/web && npm ci --silent --ignore-scripts && npm run --silent check)
    cd tests/console
    npm ci --silent --ignore-scripts
    npx tsc
    npx playwright test
}

# Formatters, linters and type checkers for everything that is not Rust, and the links of the documentation. The tools are put
# below target/.
check_scripts() {
    local tools path shell python
    tools=target/lint-$(cat tests/lint/* | sha256sum | cut -c 1-16)
    if [[ ! -e $tools/complete ]]; then
        prepare_python
        prepare_npm
        mkdir -p "$tools"
        cp tests/lint/* "$tools"
        python3 -m venv "$tools"
        "$tools/bin/pip" install -q -r "$tools/requirements.txt"
        (cd "$tools" && npm ci --silent)
        : > "$tools/complete"
    fi
    mapfile -t shell < <(find .ci clients deploy.sh deploy node/compat sandbox tests \( -name target -o -name node_modules \) -prune -o -type f -exec sed -nsE '1{/^#!.*sh$/F}' {} +)
    mapfile -t python < <(find deploy node/compat node/http sandbox tests \( -name target -o -name node_modules \) -prune -o -name '*.py' -print)
    "$tools/bin/shfmt" -d -i 4 -bn -ci -sr "${shell[@]}" deploy/lib/*.sh
    "$tools/bin/shellcheck" -x --check-sourced "${shell[@]}"
    "$tools/bin/ruff" format --check "${python[@]}" clients/python/{quorun,tests}
    "$tools/bin/ruff" check "${python[@]}" clients/python/{quorun,tests}
    "$tools/bin/mypy" --strict --ignore-missing-imports --python-version 3.10 clients/python/{quorun,tests}
    # one by one: some have the same name
    for path in "${python[@]}"; do
        "$tools/bin/mypy" --strict --ignore-missing-imports --disable-error-code untyped-decorator "$path"
    done
    "$tools/node_modules/.bin/eslint" -c "$tools/eslint.config.mjs" clients/typescript/{src,tests} sandbox tests node/console/web
    "$tools/node_modules/.bin/prettier" --check --log-level warn clients/typescript tests/console node/console/web
    # test_console and clients/test.sh check the types of the console and of the client
    find sandbox tests -path tests/console -prune -o -name '*.ts' -exec "$tools/node_modules/.bin/tsc" --noEmit --strict --target es2022 --module nodenext \
        --types node --typeRoots "$tools/node_modules/@types" {} +
    tests/scripts/links.py
    tests/scripts/import_cycles.py
}

has_nextest() {
    local version
    version=$(cargo nextest --version 2> /dev/null | sed -nE '1s/^cargo-nextest ([0-9.]+).*/\1/p') || return
    [[ $version ]] && at_most "$NEXTEST_VERSION" "$version"
}

# The test runner. One that is installed here goes below target/.
prepare_nextest() {
    local folder=$PWD/target/nextest-$NEXTEST_VERSION
    PATH=$folder/bin:$PATH
    ! has_nextest || return 0
    ((INSTALL)) \
        || die "cargo-nextest $NEXTEST_VERSION or later is missing, and the tests need it; run again with --install-engine, or install it (https://nexte.st)"
    say "installing cargo-nextest $NEXTEST_VERSION"
    if have micromamba && logged "$WORK/nextest.log" micromamba create -y -p "$folder" -c conda-forge "cargo-nextest=$NEXTEST_VERSION"; then
        return
    fi
    logged "$WORK/nextest.log" cargo install --locked --root "$folder" "cargo-nextest@$NEXTEST_VERSION" \
        || die "cargo-nextest could not be installed; the reason is above"
}

# Runs cargo with the settings of the build that is tested: clippy is the compiler with more warnings. Debug information and
# incremental compilation would only lengthen a build from nothing.
linting_cargo() { # ARGUMENT...
    RUSTC_WORKSPACE_WRAPPER=clippy-driver CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=0 cargo "$@"
}

# Writes nextest's list of the test programs, with which it builds nothing again.
list_test_programs() { # CARGO
    "$1" nextest list "${TEST_TARGETS[@]}" --locked --list-type binaries-only --message-format json > "$WORK/test-programs"
}

# Builds all test programs, examples and benchmarks, and lints them on the way. `cargo check` would link less, but would go
# through all dependencies again.
build_tests() {
    local code=0
    linting_cargo build --profile test "${TEST_TARGETS[@]}" --examples --bench '*' --locked --message-format json \
        > "$WORK/messages" || code=$?
    jq -r 'select(.reason == "compiler-message").message.rendered' "$WORK/messages" > "$WORK/warnings"
    cat "$WORK/warnings"
    ((code == 0)) || die "the tests could not be built"
    list_test_programs linting_cargo
    [[ ! -s $WORK/warnings ]] || die "there are warnings, which are above"
}

# Builds the nodes' program without optimization. With a test program beside it, the dependencies are those of the tests.
build_test_nodes() {
    cargo build --workspace --bin quorun --test cluster --locked --message-format json-render-diagnostics \
        | jq -r 'select(.target.name == "quorun").executable // empty' > "$WORK/program"
}

# Builds the program of the last release without optimization, once. QUORUN_OLD_BIN names a finished one instead.
build_last_release() {
    local folder=${QUORUN_OLD_BIN%/*}
    [[ ! -x $QUORUN_OLD_BIN ]] || return 0
    [[ $folder == "$PWD/target/release-$LAST_RELEASE" ]] || die "QUORUN_OLD_BIN names $QUORUN_OLD_BIN, which is not a program"
    git cat-file -e "$LAST_RELEASE^{commit}" 2> /dev/null \
        || die "the history of this tree lacks the last release, $LAST_RELEASE; run git fetch --unshallow, or name its program in QUORUN_OLD_BIN"
    mkdir -p "$folder/tree"
    git archive "$LAST_RELEASE" | tar -x -C "$folder/tree"
    (cd "$folder/tree" && CARGO_INCREMENTAL=0 CARGO_PROFILE_DEV_DEBUG=0 cargo build --locked -p quorun --target-dir target)
    mv "$folder/tree/target/debug/quorun" "$QUORUN_OLD_BIN"
    rm -rf "$folder/tree"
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

run_nextest() {
    local interpreter junit=target/nextest/$TEST_PROFILE/junit.xml code=0
    # where python3 is a script that looks for an interpreter, each of many thousand jobs would pay for looking
    interpreter=$(python3 -c 'import os, sys; print(os.path.dirname(os.path.realpath(sys.executable)))')
    export PATH=$interpreter:$PATH TMPDIR=$TEST_TMPDIR QUORUN_TEST_CLUSTERS=$WORK/test-clusters
    if [[ -s $WORK/program ]]; then
        QUORUN_BIN=$(cat "$WORK/program")
        export QUORUN_BIN
    fi
    # the result of the short run depends on the tree alone; the long one searches with new cases
    if [[ $TEST_PROFILE == long ]]; then
        export SEEDS=${SEEDS:-30}
    else
        export PROPTEST_RNG_SEED=${PROPTEST_RNG_SEED:-1}
    fi
    rm -f "$junit"
    skipped_tests > "$WORK/skipped-tests"
    nextest run || code=$?
    [[ ! -e $junit ]] || tests/scripts/test_report.py "$junit" "$(wc -l < "$WORK/skipped-tests")" > "$WORK/test-report"
    return "$code"
}

run_test_programs() {
    # A test that is killed leaves its folders here. The path is short because those of sockets are limited.
    TEST_TMPDIR=$(mktemp -d /tmp/qt.XXXX)
    chmod 1777 "$TEST_TMPDIR"
    step "tests" run_nextest
    step "nothing is left behind" check_leftovers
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
    # the tests with nodes need nearly all crates anyway
    elif ((${#crates[@]} > 0 && ${#programs[@]} == 0)) && [[ " $* " != *" quorun-tests "* ]]; then
        TEST_TARGETS=("${crates[@]}" --tests)
    fi
}

build_selected_tests() {
    list_test_programs cargo
    selected_tests --run-ignored all > "$WORK/selected"
    [[ -s $WORK/selected ]] || die "no test matches ${TEST_FILTERS[*]}; those of the long run need --long"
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

# Tests the tests: both must find the bugs that a build with the feature `bugs` can switch on.
find_planted_bugs() {
    step "chaos finds the planted bugs" linting_cargo run --locked -p quorun-tests --bin chaos -- --validate
    step "the simulation finds the planted bugs" linting_cargo test --locked -p quorun-engine --features bugs --lib simulation::planted
}

run_all_tests() {
    require_engine
    prepare_npm
    note_engine

    # The two compilations keep all processors busy, one after the other. Steps that mostly wait run beside them.
    beside "images" prepare_images
    beside "scripts and links" check_scripts
    beside "formatting" cargo fmt --all --check
    step "program" build_program
    local program=$STEP_OK
    beside "tests and lints are built" build_tests
    finish "formatting"
    finish "images"
    if ((STEP_OK && program)); then
        read_settings
        TEST_PROJECT=quorun-test-$$
        TEST_IMAGE=quorun.invalid/node:test-$$
        beside "deployment" try_deployment
        beside "console" test_console
    else
        skipped "deployment"
        skipped "console"
        skipped "package, chart, monitoring and proxies"
        skipped "installed program"
        skipped "published version"
    fi
    finish "scripts and links"
    if [[ $TEST_PROJECT ]]; then
        finish "console"
        finish "deployment"
        ((! STEP_OK)) || TEST_PROJECT=
        # after the console, because both use apt
        step "package, chart, monitoring and proxies" deploy/check.sh "$(cat "$WORK/program")"
        step "installed program" tests/scripts/installed.sh "$(cat "$WORK/program")"
        step "published version" tests/scripts/published.sh "$(cat "$WORK/program")"
    fi
    if ((program)); then
        step "clients" clients/test.sh "$(cat "$WORK/program")"
    else
        skipped "clients"
    fi
    step "settings of deploy.sh" tests/scripts/deploy_settings.sh
    step "refusals of deploy.sh" tests/scripts/first_start.sh
    finish "tests and lints are built"
    [[ $TEST_PROFILE != long ]] || prepare_last_release
    if [[ -s $WORK/test-programs ]]; then
        run_test_programs
    else
        skipped "tests"
    fi
    [[ $TEST_PROFILE != long ]] || find_planted_bugs
}

run_tests() {
    find_cargo || die "cargo is missing, and the tests need it: install Rust (https://rustup.rs)"
    have cc || die "a C compiler (cc) is missing, and the tests need it: install gcc"
    # the memory allocator is built with make; the examples of the documentation are run as they stand there; the clients
    # are installed from git
    local tool missing=()
    for tool in make curl jq git; do
        have "$tool" || missing+=("$tool")
    done
    if ((${#missing[@]} > 0)); then
        ((INSTALL)) || die "missing: ${missing[*]}, which the tests need; install it, or run again with --install-engine"
        apt_install "${missing[@]}"
    fi
    prepare_python
    prepare_nextest
    if ((TEST_UPGRADE && ${#TEST_FILTERS[@]} == 0)) && [[ $TEST_PROFILE != long ]]; then
        TEST_FILTERS=(quorun-tests::cluster rolling_upgrade)
    fi
    if ((${#TEST_FILTERS[@]} > 0)); then
        run_selected_tests
    else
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
    if [[ $TEST_PROJECT ]]; then
        (separate_deployment && stop_cluster --volumes) > /dev/null 2>&1
    fi
    remove_leftovers
    [[ -z $TEST_IMAGE ]] || docker rmi -f "$TEST_IMAGE" > /dev/null 2>&1
    [[ -z $TEST_TMPDIR ]] || rm -rf --one-file-system "$TEST_TMPDIR"
}
