#!/usr/bin/env bash
# Installs, upgrades, removes and purges the package in a bare Debian without systemd, and runs jobs with the process executor.
# Then it installs the unpacked archive. It is called there, as root: test.sh OLD.deb NEW.deb ARCHIVE.
# deploy/check.sh does so in a container.
set -euo pipefail
export DEBIAN_FRONTEND=noninteractive LC_ALL=C.UTF-8
readonly SETTINGS=/etc/default/quorun UNIT=/usr/lib/systemd/system/quorun.service OLD=$1 NEW=$2 ARCHIVE=$3
NODE=

die() {
    printf 'test.sh: %s\n' "$*" >&2
    exit 1
}

stop() {
    [[ $NODE ]] || return 0
    kill "$NODE"
    wait "$NODE" || die "the node ended with $?"
    NODE=
}
trap '[[ -z $NODE ]] || kill "$NODE"' EXIT

# Starts the node as the unit does, and waits until it is ready.
start() {
    local settings command user end=$((SECONDS + 60))
    mapfile -t settings < <(grep -v -e '^#' -e '^$' "$SETTINGS")
    read -ra command < <(sed -n 's/^ExecStart=//p' "$UNIT")
    user=$(sed -n 's/^User=//p' "$UNIT")
    env -i "${settings[@]}" PATH="$PATH" setpriv --reuid "$user" --regid "$user" --init-groups "${command[@]}" &
    NODE=$!
    until quorun health > /dev/null 2>&1; do
        kill -0 "$NODE" || die "the node has ended"
        ((SECONDS < end)) || die "the node is not ready: $(quorun health 2>&1)"
        sleep 0.2
    done
}

run() { # NUMBER
    local answer
    answer=$(echo "echo $1" | quorun run --lang bash --limit wall_ms=60000 -)
    [[ $answer == "$1" ]] || die "the job should print $1 and printed: $answer"
}

# Fails unless a request with these headers gets this status.
expect_status() { # STATUS HEADER...
    local status
    exec 3<> /dev/tcp/127.0.0.1/8080
    printf '%s\r\n' 'GET /v1/cluster HTTP/1.0' "${@:2}" '' >&3
    read -r -t 60 _ status _ <&3
    exec 3>&-
    [[ $status == "$1" ]] || die "a request with \"${*:2}\" should get $1, not $status"
}

# Reloads the node as the unit does.
reload() {
    MAINPID=$NODE sh -c "$(sed -n 's/^ExecReload=//p' "$UNIT")"
}

install() { # PACKAGE...
    apt-get -qqy -o Dpkg::Use-Pty=0 install --no-install-recommends "$@"
}

# Fails unless a command ends with 1 and says these words.
expect_remedy() { # WORDS COMMAND...
    local output code=0
    output=$("${@:2}" 2>&1) || code=$?
    [[ $code == 1 && $output == *"$1"* ]] || die "${*:2} should end with 1 and \"$1\", not with $code and: $output"
}

install "$OLD"
expect_remedy 'quorun: no Docker engine on this host; run again with --install-engine' env QUORUN_EXECUTOR=docker quorun up
expect_remedy 'quorun up --install-engine' quorun doctor
expect_remedy 'lower QUORUN_MIN_FREE_MB' quorun doctor -- --executor process --min-free-mb 999999999
expect_remedy 'another directory with QUORUN_DATA' quorun doctor -- --executor process --data /etc/passwd
expect_remedy /none.toml quorun doctor -- --executor process --tokens /none.toml
[[ "$(stat -c '%U %a' /var/lib/quorun /etc/quorun | paste -sd ' ')" == "quorun 700 quorun 750" ]] || die "the directories are open to others"
[[ "$(id -nG quorun)" == "quorun docker" ]] || die "the user may not use the engine"
quorun serve --check --id 1 --peers 1=127.0.0.1:7000 --data /tmp/none > /dev/null
sed -i 's/^QUORUN_EXECUTOR=docker$/QUORUN_EXECUTOR=process/' "$SETTINGS"
start
reload
run 1
quorun doctor -- --executor process
expect_remedy 'ss -ltnp' quorun doctor -- --executor process --id 1 --peers 1=127.0.0.1:7000 --http 127.0.0.1:8081
expect_status 200 'Host: localhost:8080'
expect_status 403 'Host: page.example'
expect_status 403 'Host: localhost:8080' 'Origin: http://page.example'
stop

gpasswd --delete quorun docker
install "$NEW"
grep -qx QUORUN_EXECUTOR=process "$SETTINGS" || die "the upgrade has changed the settings"
[[ "$(id -nG quorun)" == quorun ]] || die "the upgrade has changed the groups of the user"
start
run 2
[[ "$(quorun jobs --json | grep -o '"id"' | wc -l)" == 2 ]] || die "the upgrade has lost a job"
stop

apt-get -qqy remove quorun
[[ ! -e /usr/bin/quorun && -e $SETTINGS && -e /var/lib/quorun/single ]] || die "removal should keep settings and data, and nothing else"
install "$NEW"
start
[[ "$(quorun jobs --json | grep -o '"id"' | wc -l)" == 2 ]] || die "the removal has lost a job"
stop

QUORUN_TOKEN=$(quorun token new --name root --role admin --file /etc/quorun/tokens.toml)
export QUORUN_TOKEN
[[ "$(stat -c '%U %a' /etc/quorun/tokens.toml)" == "quorun 600" ]] || die "the file of tokens is not the node's alone"
echo QUORUN_TOKENS=/etc/quorun/tokens.toml >> "$SETTINGS"
start
reload
run 3
expect_status 401 'Host: localhost:8080'
stop
apt-get -qqy purge quorun
[[ ! -e $SETTINGS && ! -e /var/lib/quorun && ! -e /etc/quorun ]] || die "purging should remove settings and data"

unset QUORUN_TOKEN
userdel quorun
"$ARCHIVE/install.sh"
sed -i 's/^QUORUN_EXECUTOR=docker$/QUORUN_EXECUTOR=process/' "$SETTINGS"
"$ARCHIVE/install.sh"
grep -qx QUORUN_EXECUTOR=process "$SETTINGS" || die "the archive has changed the settings"
cmp {"$ARCHIVE",/usr/share/doc/quorun}/THIRD-PARTY-NOTICES.txt
start
run 4
stop
echo "the package is installed, upgraded, removed and purged as it should be, and the archive's unit starts"
