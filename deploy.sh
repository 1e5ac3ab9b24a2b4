#!/usr/bin/env bash
# Three Quorun nodes on this host, from nothing but this tree. See usage() below, or ./deploy.sh --help.
# The program carries a copy, which `quorun up`, `quorun down` and `quorun images` run.
set -euo pipefail

usage() {
    cat << 'END'
Usage: ./deploy.sh [COMMAND] [OPTION]...

Commands:
  up          (the default) start three nodes, run a first job, print the URLs, and wait until all standard languages work.
              Downloads missing parts from this version's release, or builds them if there is none.
              Without a container engine, the nodes are native: they confine programs themselves, and use this host's toolchains.
              They are restarted if a toolchain has changed
  rebuild     like up, but rebuild the program and all images; data is kept
  upgrade     update a running cluster to this version and these settings: drain and replace one node at a time,
              the leader last, and stop at the first problem
  down        stop and remove the nodes and their sandboxes; data is kept
  images      only download or build the images; --extra adds more languages (docs/reference/languages.md)
  kill N      end node N (1, 2 or 3) at once, as a crash would
  start N     start a killed node again, with its data and settings
  replace N   restart node N (1, 2 or 3) with an empty data directory, after it was removed from the cluster or lost its disk.
              The other two nodes must be running. Waits until the node is a voter
  test        run the quick tests, those of `cargo test`: units, the simulation, and real nodes that take jobs and are killed.
              They need Rust, gcc and Python. Where a Docker engine answers, a job also runs in a container
  test WORD...  run only the tests of a crate, or those with this word in their name

Options:
  --install-engine   with up, rebuild, images, test: if no Docker engine is running, install and start one, and add this user
                     to the group docker (Debian and Ubuntu; as root, or with sudo)
  --rebuild          with up, images: build the images even if their definitions are unchanged
  --extra[=NAMES]    with images: build the extra images too, all or those named: --extra=light,jvm
  --native           with images: also the image of a node with the standard languages, for an unprivileged container
  --suite NAMES      with test: run these suites instead, separated by commas:
                     lint, cluster, sandbox, clients, deploy, containerd, upgrade; quick adds the quick tests
  --long             with test: all tests, or the named ones, at their full size; adds the extra images, packaging, publishing
                     and a virtual machine with cgroup v2
  --strict           with test: compile with Clippy, and fail on warnings even if Rust is newer than the version in Cargo.toml
  --upgrade          with test: the suite upgrade, a rolling upgrade from the last release, which it builds
  --volumes          with down: remove the nodes' data as well
  --help             show this help

Requires Linux, and a Docker engine with compose (or --install-engine) or else kernel 5.13 with Landlock. The script is also
written for macOS with an engine, but has never run there. Quorun is compiled by cargo with a C compiler, or else in a container.
test needs Linux, and names the missing tools at its start; CHROMIUM can name its browser. Debian's image is pulled from the
registry; if none is reachable, it is built from Debian's packages.

Optional settings, from the environment or a .env file in this directory (defaults in parentheses):
  QUORUN_EXECUTOR              docker or native (the one that has this cluster's data; else docker, if an engine answers or is named)
  QUORUN_NATIVE_PATH           PATH on which native nodes find toolchains (the one that they last had; at first, this shell's)
  QUORUN_HTTP_PORT_1, _2, _3   ports of the nodes (8080, 8081, 8082)
  QUORUN_PUBLISH               listen address: 127.0.0.1, or 0.0.0.0 to allow other hosts, which requires tokens
  QUORUN_CLUSTER               name of the cluster (quorun); must be unique on the container engine
  COMPOSE_PROJECT_NAME         prefix of the container names (this directory's name); must be unique too
  QUORUN_RELEASES              URL to download releases from (the releases of this checkout's repository)
  QUORUN_REGISTRY              a registry with released images, as HOST/PATH, to use instead; missing images are built
  QUORUN_PROGRAM               a released program, to use instead of compiling one
  QUORUN_FILES                 a local directory that is mounted in the nodes at /etc/quorun, such as ./conf
  QUORUN_TOKENS                path of the API token file inside the nodes, such as /etc/quorun/tokens.toml
  QUORUN_OPEN                  true gives every client full access, even if the cluster has had tokens or has a proxy
  QUORUN_SLOTS, QUORUN_LOG, QUORUN_CALLBACK_ALLOW_PRIVATE, QUORUN_MAX_QUEUE, ...
                               any setting of the nodes (quorun serve --help); docker-compose.yaml lists them
  QUORUN_TOKEN, QUORUN_TOKEN_FILE
                               if authentication is enabled: the API token for the first job, or a file that contains it
The environment overrides the file, which compose reads (docs.docker.com/compose/env-file). A change takes effect with the
next ./deploy.sh. Settings are validated first, so an invalid or unknown one leaves a running cluster unchanged.
END
}

cd "$(dirname "${BASH_SOURCE[0]}")"
. deploy/lib/common.sh
. deploy/lib/progress.sh
. deploy/lib/engine.sh
. deploy/lib/sources.sh
. deploy/lib/debian.sh
. deploy/lib/images.sh
. deploy/lib/program.sh
. deploy/lib/published.sh
. deploy/lib/settings.sh
. deploy/lib/executor.sh
. deploy/lib/compose.sh
. deploy/lib/native.sh
. deploy/lib/toolchains.sh
. deploy/lib/cluster.sh
. deploy/lib/upgrade.sh

INSTALL=0
FORCE=0
VOLUMES=0
EXTRA=
WITH_NATIVE=0
WORK=
# set while a cluster works and its standard image is not there yet
INCOMPLETE=
# set while the engine is checked: what else the user can do
ALTERNATIVE=

# Provides all that a first job needs. Whatever can be refused is refused before anything is built.
prepare_deployment() {
    docker_prepare_settings
    find_release
    begin_program
    probe_if_building
    prepare_python_image
    # on fewer cores, this would delay the first result
    is_published || (($(getconf _NPROCESSORS_ONLN) < 4)) || begin sandbox prepare_sandbox
    provide_node_image
    mark_engine
}

complete_sandbox() {
    announce_sandbox
    has_begun sandbox || begin sandbox prepare_sandbox
    complete_or_exit sandbox
    exec 8>&-
    INCOMPLETE=
    name_missing_parts
}

docker_upgrade() {
    prepare_deployment
    complete_sandbox
    start_cluster --rolling
    first_job node1
    say "all nodes run $QUORUN_NODE_IMAGE"
}

docker_up() {
    prepare_deployment
    # a cluster that works must not lose its languages meanwhile
    if image_exists "$SANDBOX_IMAGE" || has_ready_node; then
        complete_sandbox
        start_cluster
        first_job node1
        provide_client
        show_cluster
        return
    fi
    announce_sandbox
    start_cluster
    first_job node1
    INCOMPLETE=1
    provide_client
    show_cluster
    printf '\n'
    say "Python and Bash work. Jobs that need more wait for the standard image, which takes some minutes; Ctrl-C leaves the cluster running"
    complete_sandbox
    local answer
    answer=$(AUTHORIZATION=$TOKEN http 120 POST "$(address_of node1)" /lang/ruby 'print 6 * 7') || true
    if [[ $answer == $'200\n42' ]]; then
        say "all standard languages work"
    else
        say "the standard image is ready, but a job in Ruby gave: ${answer:-nothing}"
    fi
}

native_upgrade() {
    [[ -d $NATIVE ]] || die "$WHY_NATIVE. There are no native nodes to upgrade; $DEPLOY up starts them"
    native_prepare_settings
    provide_native_program
    start_cluster --rolling
    first_job node1
    say "all nodes run $NATIVE_PROGRAM"
    name_unused_toolchains
}

native_up() {
    native_prepare_settings
    say "$WHY_NATIVE: the nodes will be native"
    provide_native_program
    [[ -d $NATIVE ]] || create_native_cluster
    start_cluster
    UNFORMED=
    first_job node1
    show_cluster
    cat << END
Data and logs are in $NATIVE.

The nodes are native: the kernel confines programs, which use this host's toolchains and get no network, images or root.
For a new cluster in containers, with all languages: $TO_CONTAINERS
END
    show_languages
    name_unused_toolchains
}

show_cluster() {
    local node urls=() header='' kill="$DEPLOY kill" start="$DEPLOY start" example='print(6 * 7)'
    [[ -z ${INSTALLED_QUORUN-} ]] || kill="quorun down --kill" start="quorun up --start"
    [[ $FIRST_LANGUAGE == python ]] || example=$FIRST_SOURCE
    for node in node1 node2 node3; do
        urls+=("http://$(address_of "$node")")
    done
    if [[ $(http 10 GET "${urls[0]#http://}" /v1/languages) == 401* ]]; then
        # shellcheck disable=SC2016
        header='-H "Authorization: Bearer $QUORUN_TOKEN" '
    fi
    cat << END

Quorun is up: three nodes, one cluster, after $SECONDS s.

    node1   ${urls[0]}
    node2   ${urls[1]}
    node3   ${urls[2]}

Next, for example:

    curl ${header}--data-binary '$example' ${urls[1]}/lang/$FIRST_LANGUAGE
    curl ${header}${urls[2]}/v1/cluster
    $kill 2     and later     $start 2
    $DEPLOY down

Settings go into $PWD/.env.
END
    local firewall=
    [[ $EXECUTOR == native ]] || firewall=', past the firewall of this host'
    [[ "$(nodes listen_address node1)" != 0.0.0.0:* ]] \
        || printf '\nOther hosts reach the nodes at %s instead of 127.0.0.1%s.\n' \
            "$(hostname -I 2> /dev/null | cut -d ' ' -f 1 || hostname)" "$firewall"
}

extra_images() {
    local folders=(sandbox/extra/*/)
    folders=("${folders[@]%/}")
    (
        IFS=,
        echo "${folders[*]##*/}"
    )
}

provide_native_image() {
    if [[ $(setting QUORUN_PROGRAM) ]] || ! pull_released native "$NATIVE_IMAGE"; then
        name_node_image
        provide_node_image
        prepare_native_image "$NATIVE_IMAGE" "$QUORUN_NODE_IMAGE"
    fi
    say "the image for an unprivileged container is $NATIVE_IMAGE"
}

images() {
    local name names
    IFS=, read -ra names <<< "$EXTRA"
    for name in "${names[@]}"; do
        [[ -d sandbox/extra/$name ]] || misuse "there is no extra image $name, but $(extra_images)"
    done
    require_builder
    read_settings
    find_release
    probe_if_building
    prepare_python_image
    complete_sandbox
    prepare_extra "${names[@]}"
    ((! WITH_NATIVE)) || provide_native_image
    say "the images are ready"
}

replace() { # SERVICE
    local other urls=()
    ! is_ready "$1" || die "$1 is ready, and was not changed; to replace it anyway, remove it first: quorun cluster remove"
    for other in node1 node2 node3; do
        [[ $other != "$1" ]] || continue
        is_ready "$other" || die "$other is not ready, and $1 can join only a working cluster"
        urls+=("$(nodes join_url "$other")")
        [[ $TOKEN || "$(http 10 GET "$(address_of "$other")" /v1/languages)" != 401* ]] \
            || die "the nodes require an admin token; set QUORUN_TOKEN or QUORUN_TOKEN_FILE"
    done
    say "starting $1 with an empty data directory"
    nodes erase "$1"
    QUORUN_JOIN=$(IFS=, && printf '%s' "${urls[*]}") QUORUN_JOIN_TOKEN=$TOKEN recreate_node "$1"
    wait_for_vote "$1"
    first_job "$1"
}

kill_node() { # SERVICE
    nodes open
    nodes kill "$1"
    say "$1 is killed"
}

# Waits only for an answer, because no node is ready while the other two are down.
start_node() { # SERVICE
    local end=$((SECONDS + READY_SECONDS)) address
    nodes open
    nodes start "$1"
    until address=$(address_of "$1") && [[ $(http 5 GET "$address" /healthz) == 200* ]]; do
        check_waiting "$end" "$1"
        sleep 0.2
    done
    say "$1 runs at http://$address"
}

down() {
    if [[ $EXECUTOR == native && ! -d $NATIVE ]]; then
        # nodes may still run in an engine that does not answer this user
        ((! ENGINE_IS_SILENT)) || die "$WHY_NATIVE. There are no native nodes to stop"
        say "$WHY_NATIVE. There are no native nodes to stop"
        return
    fi
    nodes open
    local options=()
    ((! VOLUMES)) || options+=(--volumes)
    nodes down "${options[@]}"
    if ((VOLUMES)); then
        say "the nodes, their sandboxes and their data are gone"
    else
        say "the nodes and their sandboxes are gone; their data is kept for the next $DEPLOY up"
    fi
}

RESULT=

clean_up() {
    local code=$?
    trap - EXIT INT TERM HUP
    set +e
    [[ -z $DRAINED ]] || set_draining "$DRAINED" false > /dev/null
    stop_background
    [[ -z $UNFORMED ]] || (native_down --volumes)
    [[ -z $ALTERNATIVE ]] || printf '%s\n' "$ALTERNATIVE" >&2
    ! declare -F clean_up_tests > /dev/null || clean_up_tests
    [[ -z $INCOMPLETE ]] || say "the cluster runs, with Python and Bash only. To add their libraries and the other languages: $DEPLOY images"
    remove_work
    # a run of the tests ends with this line, whatever cleaning up had to say
    [[ -z $RESULT ]] || printf '%s\n' "$RESULT"
    exit "$code"
}

main() {
    local command='' argument node='' long=0 upgrade=0 strict=0 filters=() suites=() names
    RESTART=$(printf '%q ' exec "$BASH" ./deploy.sh "$@")
    while (($# > 0)); do
        argument=$1
        shift
        if [[ $argument == --suite && $# -gt 0 ]]; then
            argument=--suite=$1
            shift
        fi
        if [[ $command == test && $argument != -* ]]; then
            filters+=("$argument")
            continue
        fi
        case $argument in
            up | rebuild | upgrade | down | images | kill | start | replace | test)
                [[ -z $command ]] || misuse "one command at a time: $command or $argument"
                command=$argument
                ;;
            [123] | node[123])
                [[ $command == @(kill|start|replace) && -z $node ]] || misuse "one node goes with kill, start and replace only"
                node=node${argument#node}
                ;;
            --install-engine) INSTALL=1 ;;
            --rebuild) FORCE=1 ;;
            --suite | --suite=) misuse "--suite needs the name of a suite" ;;
            --suite=*)
                IFS=, read -ra names <<< "${argument#*=}"
                suites+=("${names[@]}")
                ;;
            --long) long=1 ;;
            --strict) strict=1 ;;
            --upgrade) upgrade=1 ;;
            --volumes) VOLUMES=1 ;;
            --native) WITH_NATIVE=1 ;;
            --extra) EXTRA=$(extra_images) ;;
            --extra=?*) EXTRA=${argument#*=} ;;
            -h | --help | help)
                usage
                return
                ;;
            *) misuse "\"$argument\" is neither a command nor an option" ;;
        esac
    done
    command=${command:-up}
    [[ $command == down ]] || ((! VOLUMES)) || misuse "--volumes goes with down only"
    [[ $command == test ]] || ((! long && ! upgrade && ! strict && ${#suites[@]} == 0)) \
        || misuse "--suite, --long, --strict and --upgrade go with test only"
    [[ $command == @(up|images) ]] || ((! FORCE)) || misuse "--rebuild goes with up and images only"
    [[ $command == images || -z $EXTRA ]] || misuse "--extra goes with images only"
    [[ $command == images ]] || ((! WITH_NATIVE)) || misuse "--native goes with images only; QUORUN_EXECUTOR=native chooses native nodes"
    CAN_INSTALL=
    [[ $command != @(up|rebuild|images|test) ]] || CAN_INSTALL=1
    [[ $CAN_INSTALL ]] || ((! INSTALL)) || misuse "--install-engine does not go with $command"
    [[ $command != @(kill|start|replace) || $node ]] || misuse "$command which node: 1, 2 or 3?"

    if [[ $command == test ]]; then
        is_linux || die "the tests need Linux"
        at_most 4.4 "$BASH_VERSION" || die "the tests need bash 4.4 or later"
        . deploy/test/run.sh
        ((! long)) || TEST_PROFILE=long
        TEST_UPGRADE=$upgrade
        TEST_STRICT=$strict
        TEST_FILTERS=("${filters[@]}")
        choose_suites "${suites[@]}"
    fi

    WORK=$(mktemp -d "${TMPDIR:-/var/tmp}/quorun-deploy.XXXXXX")
    trap clean_up EXIT
    trap 'exit 129' HUP
    trap 'exit 130' INT
    trap 'exit 143' TERM
    find_proxies
    [[ $command == @(images|test) ]] || choose_executor
    case $command in
        up) nodes up ;;
        rebuild)
            FORCE=1
            nodes up
            ;;
        upgrade) nodes upgrade ;;
        down) down ;;
        images) images ;;
        kill) kill_node "$node" ;;
        start) start_node "$node" ;;
        replace)
            nodes prepare_settings
            replace "$node"
            ;;
        test)
            run_tests
            ((FAILED == 0)) || exit 1
            ;;
    esac
}

# the tests take functions of this file
if [[ ${BASH_SOURCE[0]} == "$0" ]]; then
    main "$@"
fi
