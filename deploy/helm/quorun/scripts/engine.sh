#!/bin/sh
# Starts the pod's Docker daemon with the given options, and keeps its containers in this container's
# control group. With cgroup version 2, a privileged container sees the groups of the whole host,
# and the daemon would create its own beside those of Kubernetes.
set -eu

group=$(sed -n 's/^0:://p' /proc/self/cgroup)
directory=/sys/fs/cgroup$group
if [ -w "$directory/cgroup.subtree_control" ]; then
    # Only a group without processes can pass its controllers on.
    mkdir -p "$directory/daemon"
    echo 0 > "$directory/daemon/cgroup.procs"
    sed 's/[^ ][^ ]*/+&/g' "$directory/cgroup.controllers" > "$directory/cgroup.subtree_control"
    # At the container's memory limit, the kernel is to end one program instead of all processes.
    echo 0 > "$directory/memory.oom.group" || true
    set -- "--cgroup-parent=${group%/}/sandboxes" "$@"
fi

if command -v dockerd-entrypoint.sh > /dev/null; then
    exec dockerd-entrypoint.sh dockerd "$@"
fi
exec dockerd "$@"
