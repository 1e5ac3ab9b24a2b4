# Finds, installs and starts the container engine and compose.

COMPOSE=()
COMPOSE_OPTIONS=()

engine_answers() { timeout 20 docker version > /dev/null 2>&1; }

wait_for_engine() { # SECONDS
    local end=$((SECONDS + $1))
    until engine_answers; do
        ((SECONDS < end)) || return 1
        sleep 0.5
    done
}

# Lets Podman's client stand in for a missing `docker`, also for timeout and xargs.
find_client() {
    if ! have docker && ! have dockerd && have podman; then
        printf '#!/bin/sh\nexec podman "$@"\n' | install -D /dev/stdin "$WORK/bin/docker"
        PATH=$WORK/bin:$PATH
    fi
}

is_podman() { [[ "$(docker version 2> /dev/null)" == *Podman* ]]; }

# Prints the address of the API of the engine that the client uses.
engine_address() {
    local socket
    if [[ ${DOCKER_HOST-} ]]; then
        echo "$DOCKER_HOST"
    elif socket=$(docker info --format '{{.Host.RemoteSocket.Path}}' 2> /dev/null); then
        echo "unix://${socket#unix://}"
    else
        docker context inspect --format '{{.Endpoints.docker.Host}}' 2> /dev/null || true
    fi
}

require_engine() {
    require_builder
    require_compose
}

# Building images needs neither compose nor Podman's socket.
require_builder() {
    find_client
    if ! engine_answers; then
        if ! have docker && [[ ${DOCKER_HOST-} || -S /var/run/docker.sock ]]; then
            die "the command docker is missing; install Docker's client (on Debian: docker-cli)"
        elif [[ ${DOCKER_HOST-} ]]; then
            die "no Docker engine answers at DOCKER_HOST=$DOCKER_HOST; start it, or unset DOCKER_HOST to use one on this machine"
        elif [[ -S /var/run/docker.sock && ! -w /var/run/docker.sock ]]; then
            die "this user may not use the Docker engine; run as root, or join the group docker and log in again"
        elif ((INSTALL)); then
            install_engine
        elif have docker && have dockerd; then
            die "the Docker engine is installed but does not answer; start it, or run again with --install-engine to have it started"
        else
            die "no Docker engine on this machine; run again with --install-engine (Debian or Ubuntu, as root), or install Docker"
        fi
    fi
    # the classic builder is all that an engine without the buildx plugin offers
    if ! docker buildx version > /dev/null 2>&1 || is_podman; then
        export DOCKER_BUILDKIT=0
    fi
}

require_compose() {
    if is_podman; then
        DOCKER_HOST=$(engine_address)
        export DOCKER_HOST PODMAN_COMPOSE_WARNING_LOGS=false
        [[ $DOCKER_HOST != unix://* || -S ${DOCKER_HOST#unix://} ]] \
            || die "Podman's API is off; start it: systemctl --user enable --now podman.socket (as root, without --user)"
    fi
    if ! find_compose; then
        ((INSTALL)) \
            || die "compose is missing; run again with --install-engine (Debian or Ubuntu, as root), or install Docker's compose plugin"
        apt_update
        apt_install "$(compose_package)"
        find_compose || die "compose was installed but does not run"
    fi
}

find_compose() {
    # `podman compose` may lead to podman-compose, which lacks some commands
    if [[ "$(docker compose version 2> /dev/null)" == *'Docker Compose'* ]]; then
        COMPOSE=(docker compose)
    else
        have docker-compose && COMPOSE=(docker-compose)
    fi
}

compose() { "${COMPOSE[@]}" "${COMPOSE_OPTIONS[@]}" "$@"; }

compose_package() {
    if packaged docker-compose-v2; then
        echo docker-compose-v2
    else
        echo docker-compose
    fi
}

install_engine() {
    can_be_root || die "cannot install or start a Docker engine: run as root, or let sudo work without a password"
    local packages=()
    if ! have dockerd; then
        apt_update
        packages+=(docker.io)
        # newer releases have the client in a package of its own
        if ! have docker && packaged docker-cli; then
            packages+=(docker-cli)
        fi
        find_compose || packages+=("$(compose_package)")
    fi
    have iptables || packages+=(iptables)
    ((${#packages[@]} == 0)) || apt_install "${packages[@]}"
    # an installation may have started it, in its own time
    if have systemctl && [[ -d /run/systemd/system ]] && wait_for_engine 10; then
        return
    fi
    say "starting the Docker engine"
    # a kernel without nftables still has the older tables
    if ! as_root iptables -t nat -n -L > /dev/null 2>&1 && as_root iptables-legacy -t nat -n -L > /dev/null 2>&1; then
        as_root update-alternatives --set iptables /usr/sbin/iptables-legacy > /dev/null
    fi
    if [[ -d /run/systemd/system ]]; then
        logged "$WORK/engine-start.log" as_root systemctl start docker || true
        wait_for_engine 60 && return
        die "the Docker engine does not start; see: journalctl -u docker"
    fi
    # its script wants a right that a container-like machine may not have; it mounts the control groups in any case
    if [[ -x /etc/init.d/docker ]] && as_root /etc/init.d/docker start > "$WORK/engine-start.log" 2>&1 < /dev/null; then
        wait_for_engine 30 && return
    fi
    local log=/var/log/quorun-dockerd.log
    as_root sh -c "
        mountpoint -q /sys/fs/cgroup || mount -t cgroup2 cgroup2 /sys/fs/cgroup
        setsid dockerd > $log 2>&1 < /dev/null &
    "
    if ! wait_for_engine 60; then
        as_root tail -n 15 "$log" >&2
        die "the Docker engine does not start; its last words are above, the rest is in $log"
    fi
}

image_exists() { docker image inspect "$1" > /dev/null 2>&1; }
