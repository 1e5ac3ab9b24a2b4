#!/usr/bin/env bash
# Runs in the emulated machine: checks that it is what the test is for, and runs the smoke suite.
set -euo pipefail
# stty waits until the line is sent, because the machine is switched off at once
trap 'echo "exit code in the machine: $?"; stty sane <&1' EXIT

expect() { # WORDS COMMAND...
    local output
    output=$("${@:2}")
    [[ $output != *"$1"* ]] || return 0
    echo "${*:2} should say \"$1\", and said: $output"
    exit 2
}

expect 1 cat /proc/sys/kernel/yama/ptrace_scope
expect 2 cat /proc/sys/fs/protected_regular
expect '2 systemd' docker info --format '{{.CgroupVersion}} {{.CgroupDriver}}'
expect apparmor docker info --format '{{.SecurityOptions}}'
expect io.containerd.snapshotter docker info --format '{{.DriverStatus}}'

echo "loading the image"
image=$(docker load -q -i /opt/image.tar)
runuser -u tester -- python3 /opt/smoke.py --image "${image##* }" /opt/quorun
