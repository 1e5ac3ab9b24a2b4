# Finds, installs and starts the container engine and compose.

COMPOSE=()
COMPOSE_OPTIONS=()

readonly SOCKET=/var/run/docker.sock

engine_answers() { timeout 20 docker version > /dev/null 2>&1; }

# Asks as root, because this user may not be in the group docker yet.
wait_for_engine() { # SECONDS
    local end=$((SECONDS + $1))
    until as_root timeout 20 docker -H "unix://$SOCKET" version > /dev/null 2>&1; do
        ((SECONDS < end)) || return 1
        sleep 0.5
    done
}

# Lets Podman's client stand in for a missing `docker`, also for timeout and xargs.
find_client() {
    if ! have docker && ! have dockerd && have podman; then
        mkdir -p "$WORK/bin"
        printf '#!/bin/sh\nexec podman "$@"\n' > "$WORK/bin/docker"
        chmod +x "$WORK/bin/docker"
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
    engine_answers || provide_engine
    ((! INSTALL)) || provide_buildx
    # the classic builder is all that an engine without the buildx plugin offers
    if ! docker buildx version > /dev/null 2>&1 || is_podman; then
        export DOCKER_BUILDKIT=0
    fi
}

# Clients from version 23 on need this plugin for BuildKit, which builds with far less processor time.
provide_buildx() {
    if docker buildx version > /dev/null 2>&1 || is_podman || ! have apt-get || ! can_be_root; then
        return
    fi
    local package
    apt_update
    # the name in Docker's own archive, and that of Debian and Ubuntu
    for package in docker-buildx-plugin docker-buildx; do
        if packaged "$package"; then
            apt_install "$package"
            return
        fi
    done
}

# Installs or starts the engine if that was asked for, and otherwise says why none answers.
provide_engine() {
    local context
    context=$(docker context inspect --format '{{.Name}}' 2> /dev/null) || context=default
    if ! have docker && [[ ${DOCKER_HOST-} || -S $SOCKET ]]; then
        die "the command docker is missing; install Docker's client (on Debian: docker-cli)"
    elif [[ ${DOCKER_HOST-} ]]; then
        die "no Docker engine answers at DOCKER_HOST=$DOCKER_HOST; start it, or unset DOCKER_HOST to use one on this host"
    elif ! is_linux; then
        die "no Docker engine answers; install and start Docker Desktop, Colima or another virtual machine for containers"
    elif [[ $context != default ]]; then
        die "the engine of the Docker context $context does not answer; start it, or run: docker context use default"
    elif [[ -S $SOCKET && ! -w $SOCKET ]]; then
        join_docker_group
    elif ((INSTALL)); then
        install_engine
        [[ -w $SOCKET ]] || join_docker_group
    elif have docker && have dockerd; then
        die "the Docker engine is installed but does not answer; start it, or $(install_remedy images) to have it started"
    else
        die "no Docker engine on this host; $(install_remedy images) (Debian or Ubuntu), or install Docker"
    fi
}

# Runs RESTART, the command of this script, as a member of the group docker. A login has only the groups that it began with.
join_docker_group() {
    local user
    user=$(id -un)
    if [[ " $(id -Gn "$user") " != *' docker '* ]]; then
        { ((INSTALL)) && can_be_root; } \
            || die "$user may not use the Docker engine; $(install_remedy images), or: sudo usermod -aG docker $user"
        say "adding $user to the group docker, whose members can become root; the command docker works after the next login"
        as_root usermod -aG docker "$user"
    fi
    [[ " $(id -Gn) " != *' docker '* ]] || die "$SOCKET is closed to the group docker; see: ls -l $SOCKET"
    { [[ ${RESTART-} ]] && have sg; } || die "$user is in the group docker, but this login is older; log in again"
    rm -rf "$WORK"
    # shellcheck disable=SC2016
    RESTART=$RESTART exec sg docker -c 'exec bash -c "$RESTART"'
}

# Refuses an engine on which no node could run programs, before anything is built. Nodes check the same, and more.
check_engine() {
    local version system directory memory processes options
    if is_podman; then
        version=$(docker version --format '{{.Server.Version}}' 2> /dev/null) || version=$(docker version --format '{{.Client.Version}}')
        at_most 5.1 "$version" || die "Podman $version cannot change the limits of a running container; install Podman 5.1 or newer, or Docker"
        return
    fi
    IFS='|' read -r system directory memory processes options \
        <<< "$(docker info --format '{{.OSType}}|{{.DockerRootDir}}|{{.MemoryLimit}}|{{.PidsLimit}}|{{.SecurityOptions}}')"
    [[ $system != windows ]] || die "the engine runs Windows containers; switch it to Linux containers"
    [[ $directory != /var/snap/* ]] \
        || die "Docker from the snap cannot start sandboxes; remove it (sudo snap remove docker), and $(install_remedy images)"
    [[ $memory == false || $processes == false ]] || return 0
    [[ $options != *rootless* ]] \
        || die "the rootless engine cannot limit memory and processes; it needs cgroup version 2 and the cgroup driver systemd"
    [[ $memory != false ]] \
        || die "the engine cannot limit memory; add cgroup_enable=memory to the kernel's command line (Raspberry Pi OS: /boot/firmware/cmdline.txt), and boot again"
    die "the engine cannot limit the number of processes; boot a kernel with CONFIG_CGROUP_PIDS"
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
            || die "compose is missing; $(install_remedy up) (Debian or Ubuntu), or install Docker's compose plugin"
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
    can_be_root || die "cannot install or start a Docker engine: run as root, or as a user who may use sudo"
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
    # its script wants a right that a container-like host may not have; it mounts the control groups in any case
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
