#!/usr/bin/env bash
# Installs a platform on a runner of GitHub, and tests target/portable/quorun on it: test-platform.sh gvisor|kubernetes|native_pods|podman
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
. deploy/lib/common.sh

readonly PORTABLE=$PWD/target/portable TOOLS=$PWD/target/platform-tools

test_gvisor() {
    local settings
    # The runsc of Ubuntu 24.04 is older than docs/operating/gvisor.md demands, so this takes Debian's static binary.
    docker run --rm debian:trixie-slim sh -c '(apt-get update && apt-get install -y --no-install-recommends runsc) >&2 && cat /usr/bin/runsc' \
        > target/runsc
    sudo install target/runsc /usr/bin/runsc
    runsc --version

    settings=$(sudo cat /etc/docker/daemon.json 2> /dev/null || echo '{}')
    jq '.runtimes.runsc = {path: "/usr/bin/runsc", runtimeArgs: ["--network=none"]}' <<< "$settings" | sudo tee /etc/docker/daemon.json
    sudo systemctl restart docker

    ./deploy.sh images
    micromamba create -q -y -p "$TOOLS" -c conda-forge cargo-nextest
    PATH=$TOOLS/bin:$PATH QUORUN_BIN=$PORTABLE/quorun QUORUN_TEST_WARDEN=$PORTABLE/quorun-warden \
        cargo nextest run --locked --workspace --test '*' --profile gvisor
}

run_kubernetes() { # ARGUMENT...
    sudo apt-get update
    sudo apt-get install -y --no-install-recommends busybox containernetworking-plugins docker-registry
    # The test starts a registry of its own on the same port.
    sudo systemctl stop docker-registry
    micromamba create -q -y -p "$TOOLS" -c conda-forge kubernetes=1.34 kubernetes-helm=4 etcd coredns

    sudo env "PATH=$PORTABLE:$TOOLS/bin:$PATH" tests/platforms/kubernetes/run.py "$@"
}

test_kubernetes() { run_kubernetes docker:29-dind; }

test_native_pods() {
    QUORUN_PROGRAM=$PORTABLE/quorun ./deploy.sh images --native
    run_kubernetes --native "$NATIVE_IMAGE"
}

test_podman() {
    sudo tests/platforms/engines.sh "$PORTABLE/quorun" podman
}

declare -F "test_${1-}" > /dev/null || die "name one of gvisor, kubernetes, native_pods and podman"
[[ ${RUNNER_ENVIRONMENT-} == github-hosted ]] || die "this changes the machine for good, so it needs a disposable runner of GitHub"
"test_$1"
