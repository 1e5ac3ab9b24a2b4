#!/usr/bin/env bash
# Boots a copy of this container's files, with the archive on stdin unpacked in /opt. Succeeds if guest.sh does.
set -euo pipefail

readonly LIMIT_SECONDS=2400

cd /tmp
mkdir -p root/{dev,opt,proc,run,sys}
mkdir -m 1777 root/tmp
cp -a /bin /etc /guest.sh /home /lib* /root /sbin /usr /var root
tar -x -C root/opt
chmod -R a+rX root/opt root/guest.sh
mke2fs -q -t ext4 -O ^has_journal -d root disk 8G

# The first serial port is the console, and the second has the output of guest.sh.
timeout "$LIMIT_SECONDS" qemu-system-x86_64 -nodefaults -no-reboot -display none -machine q35 -cpu Nehalem -smp 2 -m 3G \
    -drive file=disk,format=raw,if=none,id=disk,cache=unsafe -device nvme,drive=disk,serial=root -device virtio-rng-pci \
    -serial file:console -serial stdio -kernel /boot/vmlinuz-* \
    -append "root=/dev/nvme0n1 rootwait rw console=ttyS0 panic=-1 mitigations=off lsm=landlock,lockdown,yama,apparmor \
        init=/usr/lib/systemd/systemd \
        systemd.unit=smoke.service systemd.firstboot=off systemd.mask=ldconfig.service \
        systemd.default_timeout_start_sec=600" < /dev/null \
    | sed -u 's/\r$//' | tee output || echo "the emulator has failed, or has not ended within $LIMIT_SECONDS s"

if grep 'apparmor="DENIED"' console; then
    echo "AppArmor has denied the operations above"
    exit 1
fi
code=$(sed -n 's/^exit code in the machine: //p' output)
[[ $code ]] || tail -n 60 console
exit "${code:-2}"
