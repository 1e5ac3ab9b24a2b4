# An emulator, and the system that it boots, on the image of ../engine. The cloud kernel reads an NVMe disk without an initrd.
ARG BASE
FROM ${BASE}
ARG DEBIAN_MIRROR
RUN set -eu; \
    INITRD=No sh /usr/local/lib/quorun/debian install e2fsprogs qemu-system-x86 \
        apparmor dbus linux-image-cloud-amd64/forky linux-sysctl-defaults/forky systemd systemd-standalone-sysusers- tiny-initramfs; \
    sh /usr/local/lib/quorun/debian clean
RUN set -eu; \
    sed -i 's/ unknown$//' /etc/nsswitch.conf; \
    useradd --create-home --groups docker tester; \
    # as on Ubuntu
    echo 'kernel.yama.ptrace_scope = 1' > /usr/lib/sysctl.d/90-ptrace.conf
COPY smoke.service /etc/systemd/system/
COPY boot.sh guest.sh /
