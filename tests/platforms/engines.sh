#!/usr/bin/env bash
# Tests Quorun on Podman and on rootless engines. See --help.
set -euo pipefail

usage() {
    cat << 'END'
Usage: tests/platforms/engines.sh PROGRAM [podman | rootless-podman | rootless-docker]...

Run it as root on a disposable Debian 13 with systemd: it adds users and starts engines. It needs the packages docker.io,
docker-cli, docker-compose, podman, aardvark-dns, rootlesskit, slirp4netns, passt, uidmap, dbus-user-session and python3.

CHECKS selects among these; the default is all:
  images   quorun images; with QUORUN_REGISTRY it pulls instead of building
  doctor   quorun doctor accepts the engine, and rejects a runtime that the engine would not use
  smoke    tests/smoke/smoke.py: jobs, limits and sessions
  up       quorun up and quorun down
END
}

if [[ ${1:--} == -* ]]; then
    usage
    exit
fi
install "$1" /usr/local/bin/quorun
install "$(dirname "${BASH_SOURCE[0]}")/../smoke/smoke.py" /usr/local/bin/quorun-smoke
shift
(($# > 0)) || set -- podman rootless-podman rootless-docker
# these scripts look for docker beside themselves
ln -sf /usr/share/docker.io/contrib/dockerd-rootless*.sh /usr/bin
cd /tmp

as_user() { timeout 3600 runuser -u "$user" -- "$@" < /dev/null; }

start_engine() {
    user=root
    export XDG_RUNTIME_DIR=/run ENGINE_CLIENT=${engine#rootless-}
    if [[ $engine == rootless-* ]]; then
        user=$engine
        id "$user" > /dev/null 2>&1 || useradd --create-home "$user"
        loginctl enable-linger "$user"
        systemctl start "user@$(id -u "$user")"
        XDG_RUNTIME_DIR=/run/user/$(id -u "$user")
    fi
    export DOCKER_HOST=unix://$XDG_RUNTIME_DIR/podman/podman.sock
    case $engine in
        podman) systemctl start podman.socket ;;
        rootless-podman) as_user systemctl --user start podman.socket ;;
        rootless-docker)
            DOCKER_HOST=unix://$XDG_RUNTIME_DIR/docker.sock
            [[ -S ${DOCKER_HOST#unix://} ]] || as_user dockerd-rootless-setuptool.sh install --force > /dev/null
            ;;
        *) usage >&2 && exit 2 ;;
    esac
}

check_images() { as_user quorun images; }

check_doctor() {
    as_user quorun doctor || return
    # Podman lists kata, whether it is installed or not
    [[ "$(as_user quorun doctor -- --runtime kata)" == *PROBLEM*'no runtime "kata"'* ]]
}

check_smoke() { as_user quorun-smoke /usr/local/bin/quorun; }

check_up() {
    local code=0
    as_user quorun up || code=$?
    as_user quorun down --volumes && [[ $code == 0 && -z "$(as_user docker ps -aq)" ]]
}

echo "$(quorun --version), Linux $(uname -r), $(systemctl --version | sed -n 1p)"
results=()
for engine in "$@"; do
    start_engine
    version=$(as_user docker version --format '{{.Server.Version}}')
    for check in ${CHECKS:-images doctor smoke up}; do
        echo "== $engine $version: $check"
        "check_$check" && result='ok   ' || result=FAULT
        results+=("$result $engine $version: $check")
    done
done
printf '%s\n' "${results[@]}"
[[ ${results[*]} != *FAULT* ]]
