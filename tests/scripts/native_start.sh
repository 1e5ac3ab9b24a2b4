#!/usr/bin/env bash
# Tests deploy.sh and `quorun up` without an engine: native_start.sh PROGRAM. A script stands in for the engine's client.
# Under root, the checkout belongs to the user nobody, and only `quorun up` runs as root.
set -euo pipefail
program=$(realpath "$1")
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
. deploy/lib/common.sh
. deploy/test/readme.sh
unset "${!QUORUN_@}" "${!DOCKER_@}" "${!COMPOSE_@}" CONTAINER_HOST

restore=$(commands_of docs/operating/backup.md 'With native nodes')

umask 022
WORK=$(mktemp -d /tmp/qn.XXXX)
clone="$WORK/a clone"
mkdir "$WORK"/{bin,home,tmp}
copy_checkout "$clone"
install "$program" "$WORK/bin/quorun"
install /dev/stdin "$WORK/bin/docker" << 'END'
#!/bin/sh
[ "$ENGINE" = answers ] && [ "$*" = version ]
END
# a Rust without a version, so that nothing is ever compiled
install /bin/false "$WORK/bin/cargo"
install /bin/false "$WORK/bin/rustc"
# a node that cannot prove its guards
install /dev/stdin "$WORK/bin/unguarded" << 'END'
#!/bin/sh
[ "$*" = 'serve --check' ] || { echo 'the remedy of the node' >&2 && exit 1; }
END
cc -o "$WORK/bin/poor_kernel" tests/scripts/poor_kernel.c
cd "$clone"

user=(env)
user_path=$WORK/bin:$PATH
if ((EUID == 0)); then
    chown -R 65534:65534 "$clone" "$WORK/home"
    chmod 1777 "$WORK" "$WORK/tmp"
    user_path=$WORK/bin:/usr/local/bin:/usr/bin:/bin
    user=(setpriv --reuid 65534 --regid 65534 --clear-groups env "HOME=$WORK/home" "PATH=$user_path")
fi

mapfile -t ports < <(free_ports 3)
export PATH=$WORK/bin:$PATH TMPDIR=$WORK/tmp XDG_DATA_HOME=$WORK/installed no_proxy=127.0.0.1 QUORUN_PROGRAM=$WORK/bin/quorun
export QUORUN_HTTP_PORT_1=${ports[0]} QUORUN_HTTP_PORT_2=${ports[1]} QUORUN_HTTP_PORT_3=${ports[2]}
# timeouts that suit a busy host
export QUORUN_ELECTION_MS=500 QUORUN_NODE_TIMEOUT_MS=4000
state=.clusters/default
bystander=

deploy() { timeout 300 "${user[@]}" ./deploy.sh "$@"; }

# Runs a command as in a shell that has activated the toolchains of a directory.
with_tools() { timeout 300 "${user[@]}" "PATH=$WORK/$1/bin:$user_path" "${@:2}"; } # DIRECTORY COMMAND...

# Installs what a node takes for a toolchain. It prints "hello" whatever the program is.
install_tool() { # DIRECTORY COMMAND VERSION FILE_OF_AN_INSTALLATION
    install -D /dev/null "$WORK/$1/$4"
    install -D /dev/stdin "$WORK/$1/bin/$2" << END
#!/bin/sh
if [ "\$1" = --version ]; then echo $3; else echo hello; fi
END
}

# Prints whether a start would leave the first node running. That is quicker than a restart of all nodes.
plan() {
    "${user[@]}" bash -c '. ./deploy.sh; choose_executor; native_prepare_settings
        if native_is_current node1; then echo keeps; else echo restarts; fi' plan
}

clean_up() {
    set +e
    export QUORUN_EXECUTOR=native
    deploy down --volumes
    quorun down --volumes
    [[ -z $bystander ]] || kill "$bystander"
    rm -rf "$WORK"
} > /dev/null 2>&1
trap clean_up EXIT
trap 'exit 143' INT TERM

expect() { # CODE PATTERN COMMAND...
    local output code=0
    output=$("${@:3}" 2>&1) || code=$?
    [[ $code == "$1" && $output == *$2* ]] || die "${*:3} should end with $1 and \"$2\", not with $code and: $output"
}

get() { curl -sS -m 60 "http://127.0.0.1:${ports[$1 - 1]}$2" "${@:3}"; } # NODE PATH [OPTION]...

expect_stopped() { # NODE...
    local node
    for node; do
        expect 7 'connect' get "$node" /healthz
    done
}

say "an engine that is named, or has the data, is not replaced"
DOCKER_HOST=unix://$WORK/none expect 1 'no Docker engine answers at DOCKER_HOST*QUORUN_EXECUTOR=native' deploy
QUORUN_EXECUTOR=docker expect 1 'Docker engine' deploy
QUORUN_EXECUTOR=process expect 1 'choose docker or native' deploy
"${user[@]}" install -D /dev/null "$state.in-engine"
expect 1 'The engine has the data of this cluster' deploy
rm "$state.in-engine"

say "a start that fails shows why, and leaves no cluster"
QUORUN_PROGRAM=$WORK/bin/unguarded expect 1 'the remedy of the node*has exited' deploy
expect 1 'there is no cluster yet' deploy kill 1

say "a kernel that lacks something is refused before cargo builds, and by a finished program"
ways='containers instead: ./deploy.sh up --install-engine*without any sandbox: '
while read -r kind remedy; do
    start=(timeout 300 poor_kernel "$kind" "${user[@]}" ./deploy.sh)
    QUORUN_PROGRAM='' expect 1 "Native nodes need*$remedy*${ways}cargo run --release -- dev --executor process" "${start[@]}"
    expect 1 "cannot be guarded*$ways$QUORUN_PROGRAM dev --executor process" "${start[@]}"
    [[ ! -e $state ]] || die "the refusal of $kind has left a cluster"
done << 'END'
no-landlock Linux 5.13
landlock-off lsm=
listener networkingMode=nat
no-tracing ptrace_scope
END
QUORUN_PROGRAM='' expect 1 'cannot be compiled without a container: Rust' deploy

say "the README works"
install_tool first php 8.1 include/php/main
# a command that exists, but runs no program
install /bin/false "$WORK/first/bin/tsc"
expect 0 'posted to node1: 45*The nodes are native*--install-engine*Languages that work: python*Not available:*typescript' \
    with_tools first ./deploy.sh
expect 0 '45*hello world*"stdout":"hello' run_readme 'A first job' "${user[@]}"
expect 0 'accepted*{"text/plain":"42"}' run_readme 'A first session' "${user[@]}"
expect 0 "$LOST_NODE_OUTPUT" run_readme 'Lose a node' "${user[@]}"
for node in 1 2 3; do
    expect 0 '"ready":true' get "$node" /readyz --fail --retry 120 --retry-delay 1
done
job=$(get 1 '/v1/jobs?wait=50' -d '{"language": "bash", "source": "echo kept"}' | jq -r .id)

say "neither an engine, another shell, a wrong setting nor another cluster's command changes the nodes"
processes=$(cat "$state"/*.process)
install_tool second ruby 3.3 lib/ruby/3.3.0/rubygems.rb
# shellcheck disable=SC2016
ENGINE=answers expect 0 'created without containers*node3 is up to date*not use this shell?s ruby.*QUORUN_NATIVE_PATH=$PATH' \
    with_tools second ./deploy.sh
QUORUN_NATIVE_PATH=$WORK/second/bin expect 1 'give a whole PATH' deploy
ENGINE=answers expect 1 'native nodes have the data' deploy --install-engine
QUORUN_SLOTS=0 expect 1 'nothing was changed; --slots is QUORUN_SLOTS here' deploy
COMPOSE_PROJECT_NAME=other expect 1 'no native nodes to stop' deploy down --volumes
expect 1 'another command is changing' flock "$state/lock" "${user[@]}" ./deploy.sh down
[[ $(cat "$state"/*.process) == "$processes" ]] || die "nodes were restarted"

say "a new PATH, a new version and a new toolchain each restart the nodes"
QUORUN_NATIVE_PATH=$WORK/second/bin:$user_path expect 0 restarts plan
install_tool first php 8.2 include/php/main
expect 0 restarts plan
install_tool first php 8.1 include/php/main
LD_LIBRARY_PATH=$WORK/second/lib expect 0 keeps plan
install_tool first ruby 3.3 lib/ruby/3.3.0/rubygems.rb
expect 0 restarts plan

say "a process with the id of a dead node gets no signal"
expect 0 'is killed' deploy kill 2
"${user[@]}" sleep 600 &
bystander=$!
read -r _ identity < "$state/node2.process"
echo "$bystander $identity" > "$state/node2.process"
expect 0 'their data is kept' deploy down
kill -0 "$bystander" || die "down has ended another process"
! compgen -G "$TMPDIR/quorun-native-*" || die "down has left the sandboxes of the killed node"
expect_stopped 1 2 3

say "data and toolchains are kept, and a restarted node keeps its tokens"
"${user[@]}" mkdir conf
token=$("${user[@]}" quorun token new --name me --role admin --file conf/tokens.toml 2> /dev/null)
printf 'QUORUN_FILES=./conf # tokens\nQUORUN_TOKEN="%s"\n' "$token" | "${user[@]}" tee .env > /dev/null
tokens=/etc/quorun/tokens.toml
QUORUN_TOKENS=$tokens expect 0 'posted to node1: 45*Languages that work: python' deploy
expect 0 '"stdout":"kept' get 2 "/v1/jobs/$job" -H "Authorization: Bearer $token"
for language in php ruby; do
    expect 0 hello get 2 "/lang/$language" -d anything --fail -H "Authorization: Bearer $token"
done
expect 0 'is killed' deploy kill 3
expect 0 'runs at' deploy start 3
expect 0 '"status":401' get 3 "/v1/jobs/$job"

say "a node is replaced, and an upgrade restarts only what has changed"
expect 0 'is killed' deploy kill 3
QUORUN_TOKENS=$tokens expect 0 'posted to node3: 45' deploy replace 3
QUORUN_TOKENS=$tokens expect 0 'node2 is up to date*replacing node3*all nodes run' deploy upgrade
expect 0 'their data are gone' deploy down --volumes
[[ ! -e $state ]] || die "down --volumes has left $state"

say "the installed program does the same"
unset QUORUN_PROGRAM
expect 0 'posted to node1: 45*quorun down --kill 2' quorun up
expect 0 'is killed' quorun down --kill 2
expect_stopped 2
expect 0 'runs at' quorun up --start 2

say "the manual restores a backup"
cd "$XDG_DATA_HOME/quorun-local"
job=$(get 1 '/v1/jobs?wait=50' -d '{"language": "bash", "source": "echo saved"}' | jq -r .id)
QUORUN_URL=http://127.0.0.1:${ports[0]} quorun cluster backup quorun.backup
later=$(get 1 '/v1/jobs?wait=50' -d '{"language": "bash", "source": "echo later"}' | jq -er .id)
expect 0 'posted to node1: 45' timeout 300 bash -ec "$restore"
expect 0 '"stdout":"saved' get 2 "/v1/jobs/$job"
expect 0 '"status":404' get 2 "/v1/jobs/$later"
expect 0 'their data are gone' quorun down --volumes
expect_stopped 1 2 3
say "a cluster starts, loses a node and stops without an engine"
