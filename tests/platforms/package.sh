#!/usr/bin/env bash
# Tests the package and the archive under systemd, with the commands of the manual. See --help.
set -Eeuo pipefail

readonly STATE=/var/tmp/quorun-package LOG=/var/log/quorun-package.log SETTINGS=/etc/default/quorun
readonly UNIT=/etc/systemd/system/quorun-package-test.service
readonly AFTER_REBOOT='end_reboot backup_and_restore removal purge upgrade purge archive'
export DEBIAN_FRONTEND=noninteractive

usage() {
    cat << END
Usage: tests/platforms/package.sh OLD.deb NEW.deb ARCHIVE.tar.gz
       tests/platforms/package.sh --resume STEP...     steps: $AFTER_REBOOT

Run it as root on a disposable Debian with systemd, Docker, curl, jq and sudo. It REBOOTS the machine, goes on by itself, and
purges Quorun. It prints a line for each check to $LOG; the last one is PASSED or FAULT.
deploy/release.sh packages makes the files. With QUORUN_REGISTRY, the sandbox image is pulled instead of built.
END
}

ok() { echo "ok    $*"; }

fault() {
    trap - ERR
    journalctl -u quorun -n 20 --no-pager
    echo "FAULT $*"
    exit 1
} >&2

equal() { [[ $1 == "$2" ]] || fault "line ${BASH_LINENO[0]}: expected \"$2\", found \"$1\""; }

eventually() { # COMMAND...
    local end=$((SECONDS + 600))
    until "$@" > /dev/null 2>&1; do
        ((SECONDS < end)) || fault "not within 600 s: $*"
        sleep 2
    done
}

unit() { systemctl show --value -p "$1" quorun; }
unit_has() { [[ "$(unit "$1")" == "$2" ]]; }
apt_get() { apt-get -qqy -o Dpkg::Use-Pty=0 --no-install-recommends "$@" < /dev/null > /dev/null; }
api() { curl -fsS -m 300 ${QUORUN_TOKEN:+-H "Authorization: Bearer $QUORUN_TOKEN"} "${@:2}" "http://127.0.0.1:8080$1"; }
answers() { [[ "$(api "$2" -o /dev/null -w '%{http_code}' 2> /dev/null || true)" == "$1" ]]; }
ready() { eventually api /readyz; }
submit() { api '/v1/jobs?wait=0' -d "{\"language\": \"bash\", \"source\": \"$1\", \"limits\": {\"wall_ms\": 60000}}" | jq -er .id; }
output() { api "/v1/jobs/$1?wait=290" | jq -r .stdout; }
first_job() { equal "$(echo 'print(6 * 7)' | quorun run --lang python --limit cpu_ms=20000 --limit wall_ms=60000 -)" 42; }
as_node() { sudo -u quorun sh -ac ". $SETTINGS; $1"; }

installation() {
    apt_get install ./new.deb
    equal "$(unit ActiveState) $(unit UnitFileState) $(unit User)" "active enabled quorun"
    ok "the installation starts and enables the unit"
    quorun images
    ready
    eventually api "/readyz?image=true"
    first_job
    ok "first job"
    as_node 'quorun doctor'
    ok "the doctor accepts the unit's settings"
    local process
    process=$(unit MainPID)
    systemctl reload quorun
    first_job
    equal "$(unit MainPID)" "$process"
    ok "a reload without tokens keeps the process"
}

tokens() {
    local second process
    QUORUN_TOKEN=$(quorun token new --name root --role admin --file /etc/quorun/tokens.toml)
    export QUORUN_TOKEN
    echo QUORUN_TOKENS=/etc/quorun/tokens.toml >> "$SETTINGS"
    systemctl restart quorun
    ready
    QUORUN_TOKEN='' answers 401 /v1/jobs
    first_job
    ok "tokens"
    process=$(unit MainPID)
    second=$(quorun token new --name second --role admin --file /etc/quorun/tokens.toml)
    systemctl reload quorun
    QUORUN_TOKEN=$second eventually answers 200 /v1/jobs
    equal "$(unit MainPID)" "$process"
    ok "a reload keeps the process, which accepts a new token"
}

failures() {
    FINISHED=$(submit 'echo finished')
    equal "$(output "$FINISHED")" finished
    kill -KILL "$(unit MainPID)"
    eventually unit_has NRestarts 1
    ready
    equal "$(output "$FINISHED")" finished
    ok "a killed node is restarted, and has its jobs"
    echo QUORUN_SLOTS=none >> "$SETTINGS"
    systemctl restart quorun
    eventually unit_has ActiveState failed
    equal "$(unit ExecMainStatus) $(unit NRestarts)" "2 0"
    sed -i '$d' "$SETTINGS"
    systemctl start quorun
    ready
    ok "a wrong setting fails the unit without restarts"
}

begin_reboot() {
    SESSION=$(quorun session create)
    quorun session exec "$SESSION" 'echo kept > note'
    BOOT=$(< /proc/sys/kernel/random/boot_id)
    printf '%s\n' '[Service]' User=root KillMode=process "ExecStart=/bin/bash $STATE/package.sh --resume $AFTER_REBOOT" \
        '[Install]' WantedBy=multi-user.target > "$UNIT"
    systemctl -q enable "${UNIT##*/}"
    # longer than a node that stops waits for it
    RUNNING=$(submit 'sleep 45; echo repeated')
    declare -p "${!QUORUN_@}" FINISHED RUNNING SESSION BOOT > variables
    systemctl reboot
}

has_its_data() {
    ready
    equal "$(output "$FINISHED")" finished
    equal "$(quorun session exec "$SESSION" cat note)" kept
}

end_reboot() {
    systemctl -q disable "${UNIT##*/}"
    [[ "$(< /proc/sys/kernel/random/boot_id)" != "$BOOT" ]]
    has_its_data
    equal "$(output "$RUNNING")" repeated
    ok "after a reboot the node has its job and its session, and finishes the job that was under way"
}

backup_and_restore() {
    local later
    quorun cluster backup quorun.backup
    later=$(submit true)
    systemctl stop quorun
    equal "$(unit Result) $(docker ps -aq --filter label=quorun.cluster)" "success "
    ok "a stop leaves no sandbox"
    # shellcheck disable=SC2016 # for the node's shell
    as_node '[ ! -e "$QUORUN_DATA" ] || mv -T "$QUORUN_DATA" /var/lib/quorun/old'
    as_node 'quorun restore -' < quorun.backup
    systemctl start quorun
    has_its_data
    answers 404 "/v1/jobs/$later"
    ok "backup and restore"
}

removal() {
    apt_get remove quorun
    equal "$(unit ActiveState)" inactive
    apt_get install ./new.deb
    has_its_data
    ok "a removal stops the node, and keeps settings and data"
}

purge() {
    apt_get purge quorun
    equal "$(unit ActiveState)$(docker ps -aq --filter label=quorun.cluster)" inactive
    equal "$(find /etc /usr/{bin,share} /var/lib -maxdepth 4 \( -name quorun -o -name quorun.service \))" ""
    unset QUORUN_TOKEN
    ok "a purge leaves no file and no sandbox"
}

upgrade() {
    local queued
    apt_get install ./old.deb
    echo QUORUN_MAX_QUEUE=4321 >> "$SETTINGS"
    ready
    FINISHED=$(submit 'echo finished')
    equal "$(output "$FINISHED")" finished
    queued=$(submit 'sleep 45; echo repeated')
    apt_get install ./new.deb
    quorun images
    ready
    [[ /proc/$(unit MainPID)/exe -ef /usr/bin/quorun ]]
    grep -qzx QUORUN_MAX_QUEUE=4321 "/proc/$(unit MainPID)/environ"
    equal "$(output "$FINISHED") $(output "$queued")" "finished repeated"
    first_job
    ok "an upgrade from $(dpkg-deb -f old.deb Version) asks nothing, and keeps edited settings and jobs"
}

archive() {
    userdel quorun
    tar -xf archive.tar.gz
    (cd quorun-*/ && ./install.sh)
    quorun images
    ready
    first_job
    equal "$(unit UnitFileState)" enabled
    ok "the archive installs a unit that runs a job"
    systemctl -q disable --now quorun
}

if (($# != 3)) && [[ ${1-} != --resume ]]; then
    usage
    exit 2
fi
exec > >(tee -a "$LOG") 2>&1
trap 'fault "line $LINENO: $BASH_COMMAND"' ERR
if [[ $1 != --resume ]]; then
    install -D "${BASH_SOURCE[0]}" "$STATE/package.sh"
    cp "$1" "$STATE/old.deb"
    cp "$2" "$STATE/new.deb"
    cp "$3" "$STATE/archive.tar.gz"
    cd "$STATE"
    echo "Debian $(< /etc/debian_version), Linux $(uname -r), $(systemctl --version | sed -n 1p), $(docker --version)"
    installation
    tokens
    failures
    begin_reboot
else
    cd "$STATE"
    # shellcheck source=/dev/null
    . ./variables
    for step in "${@:2}"; do
        "$step"
    done
    echo PASSED
fi
