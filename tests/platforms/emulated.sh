#!/usr/bin/env bash
# Runs the smoke suite on an emulated machine that is set up like a current distribution. See --help.
set -euo pipefail

CALLER=$PWD
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
. tests/platforms/images.sh

readonly MACHINE_IMAGE=quorun.invalid/test-machine:$VERSION PROGRAMS_IMAGE=quorun.invalid/test-programs:$VERSION

usage() {
    cat << 'END'
Usage: tests/platforms/emulated.sh PROGRAM

Boots Debian's newest kernel in QEMU, with systemd, cgroup v2, AppArmor, Debian's sysctls, Ubuntu's restriction of ptrace, and the
engine of with_engine.sh. Runs tests/smoke/smoke.py there as an ordinary user. A denial by AppArmor is a failure too.

Needs x86-64, an engine with the image `base`, and 3 GiB of memory. QEMU runs in a container without privileges.
END
}

remove_machine() {
    stop_background
    docker rm -f -v "${WORK##*/}" > /dev/null 2>&1 || true
    remove_work
}

if [[ ${1:--} == -* ]]; then
    usage
    exit
fi
[[ $(architecture) == amd64 ]] || die "the emulated machine is made of this one's packages, which must be for x86-64"
WORK=$(mktemp -d "${TMPDIR:-/var/tmp}/quorun-emulated.XXXXXX")
trap remove_machine EXIT
trap 'exit 129' HUP
trap 'exit 130' INT
trap 'exit 143' TERM
(cd "$CALLER" && install "$1" "$WORK/quorun")
cp tests/smoke/smoke.py "$WORK"

prepare_engine_image
prepare_test_image "$MACHINE_IMAGE" tests/platforms/machine "$ENGINE_IMAGE"
prepare_test_image "$PROGRAMS_IMAGE" tests/platforms/machine/programs "$PYTHON_IMAGE"
docker save -o "$WORK/image.tar" "$PROGRAMS_IMAGE"

say "booting the machine"
# in the background, because bash handles signals only while it waits
tar -C "$WORK" -c quorun smoke.py image.tar \
    | docker run -i --rm --pull never --name "${WORK##*/}" --init --network none "$MACHINE_IMAGE" /boot.sh &
wait "$!"
say "the smoke suite passes on the emulated machine"
