#!/usr/bin/env bash
# Three Quorun nodes on this machine, from nothing but this tree. See usage() below, or ./deploy.sh --help.
# The program carries a copy, which `quorun up`, `quorun down` and `quorun images` run.
set -euo pipefail

usage() {
    cat << 'END'
Usage: ./deploy.sh [COMMAND] [OPTION]...

Commands:
  up          (the default) build what is missing, start three nodes, run a first job, print the URLs
  rebuild     the same, with the program and all images built anew; data is kept
  upgrade     bring a running cluster to this version and these settings: drain and replace one node after the other,
              the leader last, and stop at the first problem
  down        stop and remove the nodes and their sandboxes; data is kept
  images      build the images alone; --extra adds those of more languages (docs/reference/languages.md)
  replace N   start node N (1, 2 or 3) anew with an empty data folder, while the two others work: after it was removed
              from the cluster, or has lost its disk. It ends when the node votes
  test        formatting, lints, build, all tests, and a cluster of its own from start to end; what CI runs

Options:
  --install-engine   with up, rebuild, test: if no Docker engine answers, install and start one
                     (Debian and Ubuntu; as root, or where sudo asks for no password)
  --rebuild          with up, images: build the images even if their recipes are unchanged
  --extra[=NAMES]    with images: build the extra images too, all or those named: --extra=light,jvm
  --long             with test: run the long suites too, and the others at their full size
  --volumes          with down: remove the nodes' data as well
  --help             this text

Needed: a Docker engine with compose (or --install-engine), and cargo with a C compiler and make (or a registry of images, to build
in a container); for test also cargo-nextest, python3 with venv, node with npm, and micromamba (or helm and Node.js 22).
The base image is taken from the registry; where none is reached, it is made from Debian's packages.

From the environment, or from a file .env in this folder, all optional:
  QUORUN_HTTP_PORT_1, _2, _3   ports of the nodes (8080, 8081, 8082)
  QUORUN_PUBLISH               address of the ports: 127.0.0.1, or 0.0.0.0 for other machines as well, which needs tokens
  QUORUN_CLUSTER               name of the cluster (quorun); two clusters on one engine need two names
  COMPOSE_PROJECT_NAME         prefix of the containers (the name of this folder); two clusters need two
  QUORUN_REGISTRY              where released images are, as HOST/PATH; what is not there is built
  QUORUN_PROGRAM               a released program, to use instead of compiling one
  QUORUN_FILES                 a folder of this machine that the nodes see as /etc/quorun, such as ./conf
  QUORUN_TOKENS                API tokens, by their path there: /etc/quorun/tokens.toml
  QUORUN_SLOTS, QUORUN_LOG, QUORUN_CALLBACK_ALLOW_PRIVATE, QUORUN_MAX_QUEUE, ...
                               any setting of the nodes (quorun serve --help); docker-compose.yaml lists them
  QUORUN_TOKEN, QUORUN_TOKEN_FILE
                               where the nodes want tokens: the one that the first job is posted with, or a file with it
The environment goes before the file, which compose reads (docs.docker.com/compose/env-file). A change takes effect with the
next ./deploy.sh. It is checked first: a setting that is wrong or unknown leaves a running cluster as it is.
END
}

cd "$(dirname "${BASH_SOURCE[0]}")"
. deploy/lib/common.sh
. deploy/lib/engine.sh
. deploy/lib/images.sh
. deploy/lib/settings.sh
. deploy/lib/cluster.sh
. deploy/lib/upgrade.sh
. deploy/lib/steps.sh
. deploy/lib/guards.sh
. deploy/lib/test.sh

INSTALL=0
FORCE=0
VOLUMES=0
EXTRA=
WORK=
BUILDER=

# Reads and checks the settings of the user's cluster.
prepare_settings() {
    check_names
    require_engine
    find_socket
    [[ -z ${INSTALLED_QUORUN-} ]] || check_engine "$INSTALLED_QUORUN"
    prepare_base
    read_settings
    export QUORUN_NODE_IMAGE=${SETTING[QUORUN_NODE_IMAGE]:-quorun/node:$VERSION}
    check_host
    find_token
}

prepare_deployment() {
    [[ ${INSTALLED_QUORUN-} ]] || is_named QUORUN_REGISTRY || is_named QUORUN_PROGRAM || begin_program
    prepare_settings
    pull_released "${SANDBOX_IMAGE#*/}" "$SANDBOX_IMAGE" || prepare_sandbox
    if [[ ${SETTING[QUORUN_PROGRAM]-} ]]; then
        prepare_node "${SETTING[QUORUN_PROGRAM]}"
    elif [[ ${INSTALLED_QUORUN-} ]]; then
        prepare_node "$INSTALLED_QUORUN"
    elif ! pull_released "node:$VERSION" "$QUORUN_NODE_IMAGE"; then
        finish_program
        prepare_node "$(cat "$WORK/program")"
    fi
}

upgrade() {
    prepare_deployment
    start_cluster --rolling
    first_job node1
    say "all nodes run $QUORUN_NODE_IMAGE"
}

up() {
    prepare_deployment
    start_cluster
    first_job node1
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

    curl ${header}--data-binary 'puts 6 * 7' ${urls[1]}/lang/ruby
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
    if has_settings_file; then
        require_compose
        prepare_base
    fi
    read_settings
    pull_released "${SANDBOX_IMAGE#*/}" "$SANDBOX_IMAGE" || prepare_sandbox
    prepare_extra "${names[@]}"
    say "the images are ready"
}

replace() { # SERVICE
    local other urls=()
    ! is_ready "$1" || die "$1 is ready, and is left as it is; to replace it all the same, remove it first: quorun cluster remove"
    for other in node1 node2 node3; do
        [[ $other != "$1" ]] || continue
        is_ready "$other" || die "$other is not ready, and $1 can join only a cluster that works"
        urls+=("http://$other:8080")
        [[ $TOKEN || "$(http 10 GET "$(address_of "$other")" /v1/languages)" != 401* ]] \
            || die "the nodes want a token; let QUORUN_TOKEN or QUORUN_TOKEN_FILE name an admin's"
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
    local code=$? mount
    trap - EXIT INT TERM HUP
    set +e
    if ((${#STEP[@]} > 0)); then
        stop_steps
        RESULT="$PASSED passed, $((FAILED + ${#STEP[@]})) failed"
    fi
    [[ -z $DRAINED ]] || set_draining "$DRAINED" false > /dev/null
    if [[ $BUILDER ]]; then
        kill -TERM -- "-$BUILDER" 2> /dev/null
        wait "$BUILDER" 2> /dev/null
    fi
    if [[ $TEST_PROJECT ]]; then
        (separate_deployment && stop_cluster --volumes) > /dev/null 2>&1
    fi
    [[ -z $TEST_IMAGE ]] || docker rmi -f "$TEST_IMAGE" > /dev/null 2>&1
    [[ -z $TEST_TMPDIR ]] || rm -rf --one-file-system "$TEST_TMPDIR"
    if [[ $WORK ]]; then
        # an interrupted bootstrap leaves mounts
        awk -v under="$WORK/" 'index($2, under) == 1 { print $2 }' /proc/mounts 2> /dev/null | sort -r \
            | while read -r mount; do as_root umount -l "$mount"; done
        rm -rf --one-file-system "$WORK" 2> /dev/null || as_root rm -rf --one-file-system "$WORK"
    fi
    # a run of the tests ends with this line, whatever cleaning up had to say
    [[ -z $RESULT ]] || printf '%s\n' "$RESULT"
    exit "$code"
}

main() {
    local command='' argument node=
    for argument in "$@"; do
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
            --long) TEST_PROFILE=long ;;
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
    [[ $command == test || $TEST_PROFILE == default ]] || misuse "--long goes with test only"
    [[ $command == @(up|images) ]] || ((! FORCE)) || misuse "--rebuild goes with up and images only"
    [[ $command == images || -z $EXTRA ]] || misuse "--extra goes with images only"
    [[ $command != @(upgrade|down|replace) ]] || ((! INSTALL)) || misuse "--install-engine does not go with $command"
    [[ $command != replace || $node ]] || misuse "replace which node: 1, 2 or 3?"

    ((BASH_VERSINFO[0] * 100 + BASH_VERSINFO[1] >= 404)) || die "bash 4.4 or later is needed, and this is $BASH_VERSION"

    trap clean_up EXIT
    trap 'exit 129' HUP
    trap 'exit 130' INT
    trap 'exit 143' TERM
    WORK=$(mktemp -d "${TMPDIR:-/var/tmp}/quorun-deploy.XXXXXX")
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
