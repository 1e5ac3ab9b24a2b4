#!/usr/bin/env bash
# Three Quorun nodes on this machine, from nothing but this tree. See usage() below, or ./deploy.sh --help.
# The program carries a copy, which `quorun up`, `quorun down` and `quorun images` run.
set -euo pipefail

usage() {
    cat << 'END'
Usage: ./deploy.sh [COMMAND] [OPTION]...

Commands:
  up          (the default) start three nodes, run a first job, print the URLs, and wait until all standard languages work.
              Downloads missing parts from this version's release, or builds them if there is none
  rebuild     like up, but rebuild the program and all images; data is kept
  upgrade     update a running cluster to this version and these settings: drain and replace one node at a time,
              the leader last, and stop at the first problem
  down        stop and remove the nodes and their sandboxes; data is kept
  images      only download or build the images; --extra adds more languages (docs/reference/languages.md)
  replace N   restart node N (1, 2 or 3) with an empty data folder, after it was removed from the cluster or lost its disk.
              The other two nodes must be running. Waits until the node is a voter
  test        run the quick tests, those of `cargo test`: units, the simulation, and real nodes that take jobs and are killed.
              They need Rust, gcc and Python. Where a Docker engine answers, a job also runs in a container
  test WORD...  run only the tests of a crate, or those with this word in their name

Options:
  --install-engine   with up, rebuild, images, test: if no Docker engine is running, install and start one, and add this user
                     to the group docker (Debian and Ubuntu; as root, or with sudo)
  --rebuild          with up, images: build the images even if their definitions are unchanged
  --extra[=NAMES]    with images: build the extra images too, all or those named: --extra=light,jvm
  --suite NAMES      with test: run these suites instead, separated by commas:
                     lint, cluster, sandbox, clients, deploy, containerd, upgrade
  --long             with test: all tests, or the named ones, at their full size; adds the extra images, packaging, publishing
                     and a machine with cgroup v2
  --strict           with test: fail on warnings even if Rust is newer than the version in Cargo.toml
  --upgrade          with test: the suite upgrade, a rolling upgrade from the last release, which it builds
  --volumes          with down: remove the nodes' data as well
  --help             show this help

Requires Linux or macOS, and a Docker engine with compose (or --install-engine). The program is compiled by cargo with a C compiler,
or else in a container. test needs Linux, and names the missing tools at its start; CHROMIUM can name its browser. Debian's image is
pulled from the registry; if none is reachable, it is built from Debian's packages.

Optional settings, from the environment or a .env file in this directory (defaults in parentheses):
  QUORUN_HTTP_PORT_1, _2, _3   ports of the nodes (8080, 8081, 8082)
  QUORUN_PUBLISH               listen address: 127.0.0.1, or 0.0.0.0 to allow other machines, which requires tokens
  QUORUN_CLUSTER               name of the cluster (quorun); must be unique on the container engine
  COMPOSE_PROJECT_NAME         prefix of the container names (this directory's name); must be unique too
  QUORUN_RELEASES              URL to download releases from (the releases of this checkout's repository)
  QUORUN_REGISTRY              a registry with released images, as HOST/PATH, to use instead; missing images are built
  QUORUN_PROGRAM               a released program, to use instead of compiling one
  QUORUN_FILES                 a local directory that is mounted in the nodes at /etc/quorun, such as ./conf
  QUORUN_TOKENS                path of the API token file inside the nodes, such as /etc/quorun/tokens.toml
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
. deploy/lib/cluster.sh
. deploy/lib/upgrade.sh

INSTALL=0
FORCE=0
VOLUMES=0
EXTRA=
WORK=
# set while a cluster works and its standard image is not there yet
INCOMPLETE=

# Reads and checks the settings of the user's cluster.
prepare_settings() {
    check_names
    require_engine
    check_engine
    find_socket
    read_settings
    QUORUN_NODE_IMAGE=$(setting QUORUN_NODE_IMAGE)
    export QUORUN_NODE_IMAGE=${QUORUN_NODE_IMAGE:-$NODE_IMAGE}
    check_host
    find_token
}

# Provides all that a first job needs. Whatever can be refused is refused before anything is built.
prepare_deployment() {
    prepare_settings
    find_release
    begin_program
    probe_if_building
    prepare_python_image
    # on fewer cores, this would delay the first result
    is_published || (($(getconf _NPROCESSORS_ONLN) < 4)) || begin sandbox prepare_sandbox
    provide_node_image
}

complete_sandbox() {
    announce_sandbox
    has_begun sandbox || begin sandbox prepare_sandbox
    complete_or_exit sandbox
    exec 8>&-
    INCOMPLETE=
    name_missing_parts
}

upgrade() {
    prepare_deployment
    complete_sandbox
    start_cluster --rolling
    first_job node1
    say "all nodes run $QUORUN_NODE_IMAGE"
}

up() {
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

show_cluster() {
    local node urls=() name client=docker header=
    ! is_podman || client=podman
    for node in node1 node2 node3; do
        urls+=("http://$(address_of "$node")")
    done
    if [[ $(http 10 GET "${urls[0]#http://}" /v1/languages) == 401* ]]; then
        # shellcheck disable=SC2016
        header='-H "Authorization: Bearer $QUORUN_TOKEN" '
    fi
    name=$(docker inspect --format '{{.Name}}' "$(compose ps -q node2)")
    cat << END

Quorun is up: three nodes, one cluster, after $SECONDS s.

    node1   ${urls[0]}
    node2   ${urls[1]}
    node3   ${urls[2]}

Next, for example:

    curl ${header}--data-binary 'print(6 * 7)' ${urls[1]}/lang/python
    curl ${header}${urls[2]}/v1/cluster
    $client kill ${name#/}     and later     $client start ${name#/}
    $DEPLOY down

Settings go into $PWD/.env.
END
    [[ "$(compose port node1 8080)" != 0.0.0.0:* ]] \
        || printf '\nOther machines reach the nodes at %s instead of 127.0.0.1, past the firewall of this machine.\n' \
            "$(hostname -I 2> /dev/null | cut -d ' ' -f 1 || hostname)"
}

extra_images() {
    local folders=(sandbox/extra/*/)
    folders=("${folders[@]%/}")
    (
        IFS=,
        echo "${folders[*]##*/}"
    )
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
    say "the images are ready"
}

replace() { # SERVICE
    local other urls=()
    ! is_ready "$1" || die "$1 is ready, and was not changed; to replace it anyway, remove it first: quorun cluster remove"
    for other in node1 node2 node3; do
        [[ $other != "$1" ]] || continue
        is_ready "$other" || die "$other is not ready, and $1 can join only a working cluster"
        urls+=("http://$other:8080")
        [[ $TOKEN || "$(http 10 GET "$(address_of "$other")" /v1/languages)" != 401* ]] \
            || die "the nodes require an admin token; set QUORUN_TOKEN or QUORUN_TOKEN_FILE"
    done
    say "starting $1 with an empty data folder"
    compose stop "$1" || die "compose could not stop $1"
    compose run --rm --no-deps -T --entrypoint find "$1" /data -mindepth 1 -delete < /dev/null \
        || die "the data folder of $1 could not be emptied"
    QUORUN_JOIN=$(IFS=, && printf '%s' "${urls[*]}") QUORUN_JOIN_TOKEN=$TOKEN start_nodes --no-deps "$1"
    wait_for_vote "$1"
    first_job "$1"
}

down() {
    require_engine
    local options=()
    ((! VOLUMES)) || options+=(--volumes)
    stop_cluster "${options[@]}"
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
            up | rebuild | upgrade | down | images | replace | test)
                [[ -z $command ]] || misuse "one command at a time: $command or $argument"
                command=$argument
                ;;
            [123] | node[123])
                [[ $command == replace && -z $node ]] || misuse "a node goes with replace only"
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
    [[ $command != @(upgrade|down|replace) ]] || ((! INSTALL)) || misuse "--install-engine does not go with $command"
    [[ $command != replace || $node ]] || misuse "replace which node: 1, 2 or 3?"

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
    case $command in
        up) up ;;
        rebuild)
            FORCE=1
            up
            ;;
        upgrade) upgrade ;;
        down) down ;;
        images) images ;;
        replace)
            prepare_settings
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
