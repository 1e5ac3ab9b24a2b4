#!/usr/bin/env bash
# Runs the engine in the container of with_engine.sh, until stdin ends: serve.sh GROUP_ID
# The host's files are in /host, and /run/data is a volume.
set -euo pipefail

# No mount of this container may reach the host.
mount --make-rprivate /

# The engine's containers get control groups below that of this container.
for hierarchy in $(findmnt --list --noheadings --types cgroup,cgroup2 --output TARGET | grep ^/sys/); do
    mount -o remount,bind,rw "$hierarchy"
done

# With cgroup v2, only a group without processes can pass its controllers on.
if [[ -e /sys/fs/cgroup/cgroup.controllers ]]; then
    mkdir /sys/fs/cgroup/engine
    for process in 1 $$; do
        echo "$process" > /sys/fs/cgroup/engine/cgroup.procs
    done
    sed -E 's/[^ ]+/+&/g' /sys/fs/cgroup/cgroup.controllers > /sys/fs/cgroup/cgroup.subtree_control
fi

# Clients name directories for bind mounts by their paths on the host.
for directory in /host/* /host/var/tmp; do
    case ${directory#/host/} in
        bin | dev | etc | host | lib* | proc | run | sbin | sys | usr | var) ;;
        *) [[ ! -d $directory ]] || mount --mkdir --rbind "$directory" "${directory#/host}" ;;
    esac
done

# An old engine takes ::1 away from its containers.
[[ ! -e /proc/sys/net/ipv6 ]] || echo 0 > /proc/sys/net/ipv6/conf/lo/disable_ipv6
iptables -t nat -n -L > /dev/null 2>&1 || update-alternatives --set iptables /usr/sbin/iptables-legacy

dockerd --data-root /run/data --group "$1" < /dev/null &
cat <&0 > /dev/null &
wait -n
