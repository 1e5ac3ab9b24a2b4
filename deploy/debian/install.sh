#!/bin/sh
# Installs the archive of a release as the systemd unit quorun, starts it, and keeps existing settings. Run it as root.
set -eu
cd "$(dirname "$0")"

getent group docker > /dev/null || groupadd --system docker
if ! getent passwd quorun > /dev/null; then
    getent group quorun > /dev/null || groupadd --system quorun
    useradd --system --gid quorun --groups docker --home-dir /var/lib/quorun --shell /usr/sbin/nologin quorun
fi
[ -d /var/lib/quorun ] || install -d -o quorun -g quorun -m 700 /var/lib/quorun
[ -d /etc/quorun ] || install -d -o quorun -g quorun -m 750 /etc/quorun
[ -e /etc/default/quorun ] || install -D -m 644 quorun.default /etc/default/quorun
install -D quorun /usr/bin/quorun
install -D -m 644 quorun.service /usr/lib/systemd/system/quorun.service
install -D -m 644 -t /usr/share/doc/quorun LICENSE THIRD-PARTY-NOTICES.txt
rm -rf /usr/share/quorun/sandbox
install -d /usr/share/quorun
cp -R sandbox /usr/share/quorun/sandbox

if [ -d /run/systemd/system ]; then
    systemctl daemon-reload
    systemctl enable quorun
    systemctl restart quorun
fi
echo "Quorun is installed, with its settings in /etc/default/quorun."
echo "Build the image in which this version runs programs: sudo quorun images"
