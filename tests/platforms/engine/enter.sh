#!/usr/bin/env bash
# Runs a program of the host in the container of serve.sh: enter.sh USER_ID:GROUP_ID GROUP_IDS DIRECTORY COMMAND...
# It needs a mount namespace of its own. The program sees the host's files, but this container's processes, network and /run.
set -euo pipefail

# The container's own files will be in /run/engine.
mkdir -p /run/engine /run/client/bin
ln -sf /run/engine/usr/bin/{docker,docker-registry} /run/client/bin
ln -sf /run/engine/usr/libexec/docker/cli-plugins /run/client
chown "$1" /run/client
export PATH=/run/client/bin:$PATH DOCKER_CONFIG=/run/client

# An interrupted command is killed, and cannot remove its temporary files.
install -d -m 1777 /run/tmp
export TMPDIR=${TMPDIR:-/run/tmp}

for directory in dev proc run sys; do
    umount --lazy "/host/$directory" 2> /dev/null || true
    mount --rbind "/$directory" "/host/$directory"
done

# The host's name server may listen on the host's loopback.
resolver=$(chroot /host readlink -m /etc/resolv.conf)
if [[ $resolver == /run/* ]]; then
    install -D -m 644 /etc/resolv.conf "$resolver"
elif [[ -e /host$resolver ]]; then
    mount --bind /etc/resolv.conf "/host$resolver"
fi

# Unlike chroot, this leaves programs the right to create user namespaces.
pivot_root /host /host/run/engine
exec setpriv --reuid "${1%:*}" --regid "${1#*:}" --groups "$2" env --chdir "$3" "${@:4}"
