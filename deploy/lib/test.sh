# The steps of `./deploy.sh test`.

TEST_PROJECT=
TEST_IMAGE=
TIMED_TESTS=tests/timed.txt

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
    local socket=${SETTING[QUORUN_DOCKER_SOCKET]-}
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

# Node.js with npm, for the client that is generated in TypeScript.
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
    mapfile -t shell < <(find .ci deploy.sh deploy sandbox tests \( -name target -o -name node_modules \) -prune -o -type f -exec sed -nsE '1{/^#!.*sh$/F}' {} +)
    mapfile -t python < <(find deploy node/http sandbox tests \( -name target -o -name node_modules \) -prune -o -name '*.py' -print)
    "$tools/bin/shfmt" -d -i 4 -bn -ci -sr "${shell[@]}" deploy/lib/*.sh
    "$tools/bin/shellcheck" -x --check-sourced "${shell[@]}"
    "$tools/bin/ruff" format --check "${python[@]}"
    "$tools/bin/ruff" check "${python[@]}"
    # one by one: some have the same name
    for path in "${python[@]}"; do
        "$tools/bin/mypy" --strict --ignore-missing-imports --disable-error-code untyped-decorator "$path"
    done
    "$tools/node_modules/.bin/eslint" -c "$tools/eslint.config.mjs" sandbox tests node/console/web
    "$tools/node_modules/.bin/prettier" --check --log-level warn tests/console node/console/web
    # the console and its tests have types of their own: test_console
    find sandbox tests -path tests/console -prune -o -name '*.ts' -exec "$tools/node_modules/.bin/tsc" --noEmit --strict --target es2022 --module nodenext \
        --types node --typeRoots "$tools/node_modules/@types" {} +
    tests/scripts/links.py
    tests/scripts/import_cycles.py
}

prepare_images() {
    prepare_base
    prepare_sandbox
}

# Builds all test programs and lints everything on the way: clippy is the compiler with more warnings. Writes the folder and
# the path of each test program to a file.
build_tests() {
    local messages=$WORK/messages code=0
    RUSTC_WORKSPACE_WRAPPER=clippy-driver cargo test --workspace --all-targets --locked --no-run --message-format json \
        > "$messages" || code=$?
    # shellcheck disable=SC2016
    jq -r --arg top "$(pwd -P)/" 'select(.executable and .profile.test and (.target.kind[0] | IN("bench", "proc-macro") | not))
        | [(.manifest_path | ltrimstr($top) | rtrimstr("/Cargo.toml")), .executable] | @tsv' \
        "$messages" > "$WORK/test-programs"
    jq -r 'select(.reason == "compiler-message").message.rendered' "$messages" > "$WORK/warnings"
    cat "$WORK/warnings"
    ((code == 0)) || die "the tests could not be built"
    [[ ! -s $WORK/warnings ]] || die "there are warnings, which are above"
}

# Runs a test program as `cargo test` would.
run_program() ( # FOLDER COMMAND...
    cd "$1"
    shift
    # where python3 is a script that looks for an interpreter, each of many thousand jobs would pay for looking
    interpreter=$(python3 -c 'import os, sys; print(os.path.dirname(os.path.realpath(sys.executable)))' 2> /dev/null || true)
    export PATH=${interpreter:+$interpreter:}$PATH CARGO_MANIFEST_DIR=$PWD
    # with these, a test that needs the engine, or packages of Python or npm, fails where it would otherwise be ignored
    export QUORUN_REQUIRE_ENGINE=1 QUORUN_REQUIRE_PYTHON=1 QUORUN_REQUIRE_NPM=1
    # nodes are the program that is shipped
    [[ ! -s $WORK/program ]] || QUORUN_BIN=$(cat "$WORK/program")
    export QUORUN_BIN
    "$@"
)

# Prints the folder and the name of each test that measures time.
timed_tests() {
    sed -E '/^(#|$)/d' "$TIMED_TESTS"
}

# Fails if the list of tests that measure time names a test that does not exist, or gives no reason for one.
check_timed_tests() {
    local folder program unknown
    awk '/^[^#]/ && last !~ /^#/ { print "no reason above: " $0; bad = 1 } { last = $0 } END { exit bad }' "$TIMED_TESTS" \
        || die "each test in $TIMED_TESTS needs its reason"
    while IFS=$'\t' read -r folder program <&3; do
        run_program "$folder" "$program" --list | sed -nE "s|^(.*): test\$|$folder \1|p"
    done 3< "$WORK/test-programs" > "$WORK/all-tests"
    unknown=$(timed_tests | grep -vxFf "$WORK/all-tests" || true)
    [[ -z $unknown ]] || die "$TIMED_TESTS names tests that do not exist: $unknown"
}

# Runs the test programs of some folders. Fails if a test fails, unless it measures time: those are left to run_timed_alone.
run_programs() { # PATTERN: of the folders  NICENESS
    local folder program name names count log failures
    log=$(mktemp -p "$WORK")
    failures=$(mktemp -p "$WORK")
    while IFS=$'\t' read -r folder program <&3; do
        printf '\n    Running %s\n' "${program##*/}"
        run_program "$folder" nice -n "$2" "$program" 2> >(tee "$log.errors" >&2) | tee "$log" && continue
        # the names stand between the last line "failures:" and the result
        mapfile -t names < <(tac "$log" | sed -nE '/^failures:$/q; s/^    ([^ ]+)$/\1/p')
        count=$(sed -nE 's/^test result: FAILED.* ([0-9]+) failed;.*/\1/p' "$log" | tail -n 1)
        if [[ $count != "${#names[@]}" ]]; then
            echo "FAILED: ${program##*/} ended before its tests" >> "$failures"
            continue
        fi
        for name in "${names[@]}"; do
            if grep -qxF "$folder $name" <(timed_tests); then
                printf '%s\t%s\t%s\n' "$folder" "$program" "$name" >> "$WORK/failed-timed-tests"
            else
                echo "FAILED: $name in ${program##*/}" >> "$failures"
                grep -h -m 1 -A 5 "^thread '$name'.* panicked" "$log" "$log.errors" | cut -c 1-500 >> "$failures" || true
            fi
        done
    done 3< <(grep -E "$1" "$WORK/test-programs")
    # at the end, because CI may keep only the end of the output
    cat "$failures"
    [[ ! -s $failures ]] || die "failures: $(grep -c '^FAILED: ' "$failures")"
}

# Runs the tests that measure time and have failed beside the others once more, one after the other.
run_timed_alone() {
    local folder program name failed=0
    while IFS=$'\t' read -r folder program name <&3; do
        if run_program "$folder" "$program" --exact "$name" | tee "$WORK/again" && grep -q '^test result: ok. 1 passed' "$WORK/again"; then
            echo "$name" >> "$WORK/passed-alone"
        else
            failed=$((failed + 1))
        fi
    done 3< "$WORK/failed-timed-tests"
    ((failed == 0)) || die "$failed tests failed alone as well"
}

run_tests() {
    find_cargo || die "cargo is missing, and the tests need it: install Rust (https://rustup.rs)"
    have cc || die "a C compiler (cc) is missing, and the tests need it: install gcc"
    # the memory allocator is built with make; the examples of the documentation are run as they stand there
    local tool missing=()
    for tool in make curl jq; do
        have "$tool" || missing+=("$tool")
    done
    if ((${#missing[@]} > 0)); then
        ((INSTALL)) || die "missing: ${missing[*]}, which the tests need; install it, or run again with --install-engine"
        apt_install "${missing[@]}"
    fi
    require_engine
    prepare_python
    prepare_npm

    # What keeps both processors busy is done alone: the compilation. The rest runs beside it, or side by side.
    beside "images" prepare_images
    beside "scripts and links" check_scripts
    step "formatting" cargo fmt --all --check
    step "program" build_program
    local program=$STEP_OK
    finish "images"
    if ((STEP_OK && program)); then
        read_settings
        TEST_PROJECT=quorun-test-$$
        TEST_IMAGE=quorun/node:test-$$
        beside "deployment" try_deployment
        beside "console" test_console
    else
        skipped "deployment"
        skipped "console"
        skipped "package, chart, monitoring and proxies"
    fi
    step "tests and lints are built" build_tests
    step "list of tests that measure time" check_timed_tests
    finish "scripts and links"
    if [[ $TEST_PROJECT ]]; then
        finish "console"
        finish "deployment"
        ((! STEP_OK)) || TEST_PROJECT=
        # alone, because it uses apt
        step "package, chart, monitoring and proxies" deploy/check.sh "$(cat "$WORK/program")"
    fi
    beside "settings of deploy.sh" tests/scripts/deploy_settings.sh
    # the first ones mostly compute, and the others mostly wait, but not for long without some test running out of time
    beside "tests of the crates" run_programs '^(node|proto|sandbox)/' 10
    step "tests with whole nodes" run_programs ^tests 0
    finish "tests of the crates"
    finish "settings of deploy.sh"
    [[ ! -s $WORK/failed-timed-tests ]] || step "tests that measure time, alone" run_timed_alone

    summarize
    [[ ! -s $WORK/passed-alone ]] || sed 's/^/passed alone     /' "$WORK/passed-alone"
    printf '\n%d s in all\n' "$SECONDS"
    RESULT="$PASSED passed, $FAILED failed"
}
