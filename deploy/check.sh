#!/usr/bin/env bash
# Tests the files of this directory with the real programs. The suite `deploy` runs it.
set -euo pipefail

usage() {
    cat << 'END'
Usage: deploy/check.sh PROGRAM [CHECK]...

Checks (default: all):
  tools        only provide the servers that the others need
  package      install, upgrade, remove and purge the Debian package in a bare container, and install the archive
  chart        validate the Helm chart, and run its pods as processes
  monitoring   test the rules and the dashboards with Prometheus
  proxies      run nginx and Caddy in front of three nodes, and kill one

It needs a Docker engine with the base image, python3 with venv, and for the package cargo and npm. Missing tools are unpacked below target/:
Prometheus, nginx and Caddy from apt, helm from conda-forge with micromamba.
END
}

if [[ ${1:--} == -* ]]; then
    usage
    exit
fi
PROGRAM=$(realpath -e "$1")
shift
cd "$(dirname "${BASH_SOURCE[0]}")/.."
. deploy/lib/common.sh
. deploy/lib/archive.sh

readonly TOOLS=$PWD/target/deploy-tools CONTAINER=quorun-package-$$
PATH=$PATH:$TOOLS/usr/bin:$TOOLS/usr/sbin:$TOOLS/helm/bin
NODES=()
ADDRESSES=()

# Unpacks the packages of missing programs. An installation would start them as services.
unpack() { # PROGRAM...
    local name
    for name in "$@"; do
        ! have "$name" || continue
        ! can_be_root || apt_update
        (cd "$WORK" && logged download.log apt-get -o Acquire::Retries=3 download "$name") || die "$name is missing; install it"
        dpkg-deb --extract "$WORK/$name"_*.deb "$TOOLS"
    done
}

# Starts three nodes whose timeouts suit a busy host, and has each of them accept a job.
start_nodes() {
    local id address ports data end=$((SECONDS + 60))
    mapfile -t ports < <(free_ports 6)
    data=$(mktemp -d -p "$WORK")
    for id in 1 2 3; do
        ADDRESSES+=("127.0.0.1:${ports[id + 2]}")
        "$PROGRAM" serve --id "$id" --peers "1=127.0.0.1:${ports[0]},2=127.0.0.1:${ports[1]},3=127.0.0.1:${ports[2]}" \
            --http "${ADDRESSES[-1]}" --open --data "$data/$id" --executor process \
            --election-ms 1000 --node-timeout-ms 5000 --log error &
        NODES+=("$!")
    done
    for address in "${ADDRESSES[@]}"; do
        until "$PROGRAM" health --url "http://$address" > "$WORK/health" 2>&1; do
            ((SECONDS < end)) || die "$address is not ready: $(cat "$WORK/health")"
            sleep 0.2
        done
        "$PROGRAM" run --url "http://$address" --lang bash --limit wall_ms=60000 - <<< true
    done
}

stop_nodes() {
    ((${#NODES[@]} > 0)) || return 0
    kill -KILL "${NODES[@]}" || true
    wait "${NODES[@]}" || true
    NODES=()
    ADDRESSES=()
} 2> /dev/null

check_tools() { unpack prometheus promtool nginx caddy; }

check_package() {
    local old new
    export DPKG_DEB_COMPRESSOR_LEVEL=1
    old=$(PACKAGE_VERSION=0.0.1 deploy/debian/build.sh "$PROGRAM" "$WORK/packages")
    new=$(deploy/debian/build.sh "$PROGRAM" "$WORK/packages")
    lay_out_archive "$PROGRAM" "$WORK/packages/archive"
    tests/scripts/notices.sh "$new" "$WORK/packages/archive"
    cp deploy/debian/test.sh "$WORK/packages"
    docker create --name "$CONTAINER" --network none "$BASE" /packages/{test.sh,"${old##*/}","${new##*/}",archive} > /dev/null
    docker cp "$WORK/packages" "$CONTAINER:/" > /dev/null
    logged "$WORK/package.log" docker start --attach "$CONTAINER"
    tail -n 1 "$WORK/package.log"
}

check_chart() {
    if ! have helm; then
        if ! have micromamba; then
            say "NOT CHECKED: the chart needs helm or micromamba"
            return
        fi
        logged "$WORK/helm.log" micromamba create -y -p "$TOOLS/helm" -c conda-forge 'kubernetes-helm=4'
    fi
    unpack prometheus
    [[ -x $TOOLS/python/bin/pip ]] || python3 -m venv --clear "$TOOLS/python"
    logged "$WORK/pip.log" "$TOOLS/python/bin/pip" install -r deploy/helm/requirements.txt
    local ports
    mapfile -t ports < <(free_ports 3)
    "$TOOLS/python/bin/python" deploy/helm/check.py "$PROGRAM" "${ports[@]}"
}

check_monitoring() {
    unpack prometheus promtool
    logged "$WORK/promtool.log" promtool test rules deploy/monitoring/quorun.rules.test.yaml
    start_nodes
    python3 deploy/monitoring/check.py prometheus "${ADDRESSES[@]}"
    stop_nodes
}

check_proxies() {
    local ports
    unpack nginx caddy
    start_nodes
    mapfile -t ports < <(free_ports 2)
    # bash would report its death
    disown "${NODES[0]}"
    python3 deploy/proxy/check.py "$PROGRAM" "${NODES[0]}" "${ports[@]}" "${ADDRESSES[@]}"
    NODES=("${NODES[@]:1}")
    stop_nodes
}

clean_up() {
    stop_nodes
    docker rm -f -v "$CONTAINER" > /dev/null 2>&1 || true
    rm -rf "$WORK"
}

(($# > 0)) || set -- package chart monitoring proxies
for check in "$@"; do
    declare -F "check_$check" > /dev/null || misuse "there is no check \"$check\""
done
unset "${!QUORUN_@}"
export no_proxy=localhost,127.0.0.1${no_proxy:+,$no_proxy}
WORK=$(mktemp -d "${TMPDIR:-/var/tmp}/quorun-check.XXXXXX")
trap clean_up EXIT
mkdir -p "$TOOLS"
for check in "$@"; do
    say "$check"
    "check_$check"
done
say "done"
