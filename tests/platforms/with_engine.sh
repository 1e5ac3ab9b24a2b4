#!/usr/bin/env bash
# Runs a command against a second, current Docker engine. See --help.
set -euo pipefail

CALLER=$PWD
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
. tests/platforms/images.sh

readonly START_SECONDS=120
# Not --privileged: the engine needs no devices, and Docker 20.10 would ask for capabilities that a machine may not have.
readonly RIGHTS=(--cap-add={DAC_READ_SEARCH,NET_ADMIN,SYS_ADMIN,SYS_NICE,SYS_PTRACE}
    --security-opt={apparmor=unconfined,label=disable,seccomp=unconfined,systempaths=unconfined})

usage() {
    cat << 'END'
Usage: tests/platforms/with_engine.sh COMMAND [ARGUMENT]...

Starts Debian's newest Docker with the containerd image store, as an unconfined container of this machine's engine. Runs the
command there, and exits with its code. The second engine then goes, with its data and all processes of the command.

The command has this machine's files, and the caller's user, directory and environment. It shares loopback, process ids and /run with
the second engine, so /var/run/docker.sock leads there. Its PATH has that engine's client, with buildx and compose, and
docker-registry. The engine has Debian's image and `base`, which also has the name of `sandbox`.

Needs a local engine that runs as root, the image `base`, and glibc 2.34 or newer.
END
}

start_engine() {
    local end=$((SECONDS + START_SECONDS))
    : > "$WORK/engine.log"
    # The container reads a pipe from this script, so it ends with the script, however that ends.
    exec 8> >(exec docker run -i --rm --pull never --name "$CONTAINER" --init "${RIGHTS[@]}" --cgroupns private --hostname "$HOSTNAME" \
        --volume /:/host --volume /run/data --shm-size 1g "$ENGINE_IMAGE" /serve.sh "$(id -g)" >> "$WORK/engine.log" 2>&1)
    ENGINE_CLIENT=$!

    # Not by `docker exec`, whose process would keep serve.sh from dividing the control group.
    until grep -q 'API listen on' "$WORK/engine.log"; do
        if ! kill -0 "$ENGINE_CLIENT" 2> /dev/null || ((SECONDS >= end)); then
            tail -n 30 "$WORK/engine.log" >&2
            die "the second engine does not start; its log is above"
        fi
        sleep 0.1
    done
}

inside() { # DIRECTORY COMMAND...
    local name options=()
    for name in $(compgen -e); do
        [[ $name == @(DOCKER_*|BUILDX_*|QUORUN_DOCKER_SOCKET) ]] || options+=(--env "$name")
    done
    docker exec -i "${options[@]}" "$CONTAINER" unshare --mount /enter.sh "$(id -u):$(id -g)" "$(id -G | tr ' ' ,)" "$@"
}

# Runs with the second engine, and reads the images from stdin. An image has another id in each store, so `base` needs a new
# label, without which deploy.sh would build both images again.
load_images() {
    [[ "$(docker info --format '{{.DriverStatus}}')" == *io.containerd.snapshotter* ]] || die "the containerd store is off"
    docker load -q
    docker build -q --provenance=false --label "quorun.inputs=$(inputs_of sandbox/image "$BASE")" \
        -t "$PYTHON_IMAGE" -t "$SANDBOX_IMAGE" - <<< "FROM $PYTHON_IMAGE"
}

run_command() { # COMMAND...
    docker save "$BASE" "$PYTHON_IMAGE" \
        | inside "$PWD" timeout 300 bash -c "set -e; . tests/platforms/images.sh; $(declare -f load_images); load_images" "$SCRIPT" > /dev/null \
        || die "the second engine did not take the images"
    inside "$CALLER" "$@"
}

remove_engine() {
    trap '' INT TERM HUP
    stop_background
    exec 8>&-
    # The client ends when the container and its volume are gone.
    if [[ $ENGINE_CLIENT ]]; then
        timeout 60 tail --pid "$ENGINE_CLIENT" -s 0.1 -f /dev/null || true
        timeout 60 docker rm -f -v "$CONTAINER" > /dev/null 2>&1 || true
    fi
    remove_work
}

if [[ ${1:--} == -* ]]; then
    usage
    exit
fi
WORK=$(mktemp -d "${TMPDIR:-/var/tmp}/quorun-engine.XXXXXX")
CONTAINER=${WORK##*/}
ENGINE_CLIENT=
trap remove_engine EXIT
trap 'exit 129' HUP
trap 'exit 130' INT
trap 'exit 143' TERM
prepare_engine_image
prepare_base >&2
start_engine
# in the background, because bash handles signals only while it waits
(exec 8>&- && run_command "$@") <&0 &
wait "$!"
