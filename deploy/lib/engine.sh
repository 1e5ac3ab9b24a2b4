# Finds, installs and starts the Docker engine and compose.

COMPOSE=()
COMPOSE_OPTIONS=()

engine_answers() { timeout 20 docker version --format '{{.Server.Version}}' > /dev/null 2>&1; }

wait_for_engine() { # SECONDS
    local end=$((SECONDS + $1))
    until engine_answers; do
        ((SECONDS < end)) || return 1
        sleep 0.5
    done
}

require_engine() {
    if ! engine_answers; then
        if [[ ${DOCKER_HOST-} ]]; then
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
    if ! find_compose; then
        ((INSTALL)) \
            || die "compose is missing; run again with --install-engine (Debian or Ubuntu, as root), or install Docker's compose plugin"
        apt_update
        apt_install "$(compose_package)"
        find_compose || die "compose was installed but does not run"
    fi
    # the classic builder is all that an engine without the buildx plugin offers
    docker buildx version > /dev/null 2>&1 || export DOCKER_BUILDKIT=0
}

find_compose() {
    if docker compose version > /dev/null 2>&1; then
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
