# Runs the nodes as processes of this user, with the native executor. compose.sh describes the actions.
#
# The directory NATIVE has the program, the list of peers and the cluster secret, and for each node:
#
#   node1/          its data
#   node1.env       the settings and toolchains that it was started with
#   node1.log       its log, and node1.log.1 that of the start before
#   node1.process   the identity of its process

# Time in which a node finishes or hands back its jobs, as in docker-compose.yaml.
readonly STOP_SECONDS=30

# the program that new nodes get
NATIVE_PROGRAM=
# Set until a new cluster is ready. One that never was must not keep the next start from using an engine.
UNFORMED=

# Ends the script on a host that cannot have native nodes, and names what it can have.
refuse_native() { # REASON
    local quorun='cargo run --release --' containers=$TO_CONTAINERS
    [[ ! -x $NATIVE_PROGRAM ]] || printf -v quorun %q "$NATIVE_PROGRAM"
    if [[ ! -d $NATIVE || $UNFORMED ]]; then
        containers="$DEPLOY up --install-engine"
        ! is_named QUORUN_EXECUTOR || containers="QUORUN_EXECUTOR=docker $containers"
    fi
    die "$WHY_NATIVE. $1.
For nodes in containers instead: $containers
For trusted programs only, without any sandbox: $quorun dev --executor process"
}

# Refuses a kernel before anything is compiled. The nodes prove each guard themselves, so a check that cannot run refuses nothing.
check_kernel() {
    local missing
    cc -o "$WORK/kernel" deploy/lib/kernel.c 2> /dev/null || return 0
    missing=$("$WORK/kernel" 2> /dev/null) || return 0
    [[ -z $missing ]] || refuse_native "Native nodes need $missing"
}

# Keeps other commands out until this script ends. Two that start the same node would lose track of one process.
native_open() {
    [[ -d $NATIVE ]] || die "there is no cluster yet; start it with $DEPLOY up"
    [[ -O $NATIVE ]] || die "the nodes in $NATIVE belong to the user $(stat -c %U "$NATIVE"); run this command as that user"
    exec 7> "$NATIVE/lock"
    flock -n 7 || die "another command is changing this cluster; run this one when it has ended"
}

native_prepare_settings() {
    check_names
    read_plain_settings
    [[ ! -d $NATIVE ]] || native_open
    check_files
    check_ports
    find_token
    find_toolchains
    NATIVE_PROGRAM=$NATIVE/quorun
    # shellcheck disable=SC2016
    PATH=$TOOLCHAIN_PATH have python3 || FIRST_LANGUAGE=bash FIRST_SOURCE='echo $((5 * 9))'
}

# Sets NATIVE_PROGRAM to the program that is named or installed, or else downloads or compiles it.
provide_native_program() {
    local reason downloaded=target/quorun-$VERSION
    NATIVE_PROGRAM=$(setting QUORUN_PROGRAM)
    NATIVE_PROGRAM=${NATIVE_PROGRAM:-${INSTALLED_QUORUN-}}
    if [[ $NATIVE_PROGRAM ]]; then
        NATIVE_PROGRAM=$(realpath "$NATIVE_PROGRAM")
        return
    fi

    NATIVE_PROGRAM=$(program_path)
    find_release
    if [[ $RELEASE ]]; then
        if [[ -e $downloaded ]] || get_released_program linux "$downloaded"; then
            place_program "$downloaded" "$NATIVE_PROGRAM"
            return
        fi
        say "the release has no intact program for this host, so it is built"
    fi

    check_kernel
    reason=$(why_not_compile)
    [[ -z $reason ]] || die "$WHY_NATIVE. The program cannot be compiled without a container: $reason." \
        "Install what is missing (Rust: https://rustup.rs), or use containers: $DEPLOY up --install-engine"
    prepare_cargo
    # a compiler cache that stays must not keep the lock
    begin program run_cargo 7>&-
    complete_or_exit program
}

# The list of peers identifies a cluster, so its ports are chosen once.
create_native_cluster() {
    local candidates
    { mkdir -p "${NATIVE%/*}" && mkdir -m 700 "$NATIVE"; } || die "the nodes need the new directory $NATIVE for their data"
    UNFORMED=1
    native_open
    read -ra candidates < <(free_ports 6 | grep -vxF -e "$(http_port 1)" -e "$(http_port 2)" -e "$(http_port 3)" | xargs)
    echo "1=127.0.0.1:${candidates[0]},2=127.0.0.1:${candidates[1]},3=127.0.0.1:${candidates[2]}" > "$NATIVE/peers"
}

# Prints the environment of a node, as docker-compose.yaml makes it for a container.
node_settings() { # SERVICE
    local name value files host
    files=$(setting QUORUN_FILES)
    host=$(setting QUORUN_PUBLISH)
    [[ $host != *:* || $host == \[* ]] || host=[$host]

    echo "# program $(cksum < "$NATIVE_PROGRAM")"
    echo "$TOOLCHAINS"
    for name in $(passed_settings) QUORUN_CLUSTER; do
        value=${!name:-$(setting "$name")}
        [[ -z $files || $value != /etc/quorun/* ]] || value=$files/${value#/etc/quorun/}
        [[ -z $value ]] || printf 'export %s=%q\n' "$name" "$value"
    done
    printf 'export %s=%q\n' \
        PATH "$TOOLCHAIN_PATH" \
        LD_LIBRARY_PATH "$TOOLCHAIN_LIBRARY_PATH" \
        TMPDIR "${TMPDIR:-/tmp}" \
        QUORUN_EXECUTOR native \
        QUORUN_ID "${1#node}" \
        QUORUN_PEERS "$(cat "$NATIVE/peers")" \
        QUORUN_HTTP "${host:-127.0.0.1}:$(http_port "${1#node}")" \
        QUORUN_DATA "$NATIVE/$1" \
        QUORUN_MACHINE_NODES 3 \
        QUORUN_CLUSTER_SECRET_FILE "$NATIVE/secret" \
        QUORUN_CLUSTER_SECRET_CREATE true \
        QUORUN_TOKEN "${QUORUN_JOIN_TOKEN:-$(setting QUORUN_JOIN_TOKEN)}"
}

# Replaces this subshell with a command that has the settings of a file, and no others.
exec_with() { # FILE COMMAND...
    unset "${!QUORUN_@}"
    # shellcheck source=/dev/null
    . "$1" || exit
    exec "${@:2}" < /dev/null 7>&-
}

# Prints the id of a live process, its start time and the id of this boot. No later process has the same three.
process_identity() { # PID
    local status fields
    read -r status 2> /dev/null < "/proc/$1/stat" || return 1
    read -ra fields <<< "${status##*) }"
    local state=${fields[0]} threads=${fields[17]} started=${fields[19]}

    # a zombie holds its ports and locks until its last thread has ended
    [[ $state != Z ]] || ((threads > 1)) || return 1
    echo "$1 $started $(cat /proc/sys/kernel/random/boot_id)"
}

# Prints the process id of a node, or fails if it does not run.
process_of() { # SERVICE
    local recorded
    read -r recorded 2> /dev/null < "$NATIVE/$1.process" || return 1
    [[ $recorded && $(process_identity "${recorded%% *}") == "$recorded" ]] && echo "${recorded%% *}"
}

native_has_exited() { ! process_of "$1" > /dev/null; }

# Signals the nodes that run. Fails unless all end in time.
end_processes() { # SIGNAL SERVICE...
    local node process end=$((SECONDS + STOP_SECONDS))
    for node in "${@:2}"; do
        if process=$(process_of "$node"); then
            kill "-$1" "$process" 2> /dev/null || true
        fi
    done
    for node in "${@:2}"; do
        until native_has_exited "$node"; do
            ((SECONDS < end)) || return 1
            sleep 0.1
        done
    done
}

native_kill() { end_processes KILL "$@" || die "$* did not end within $STOP_SECONDS s of SIGKILL"; }

stop_processes() { end_processes TERM "$@" || native_kill "$@"; } # SERVICE...

native_start() {
    native_has_exited "$1" || return 0
    [[ ! -e $NATIVE/$1.log ]] || mv "$NATIVE/$1.log" "$NATIVE/$1.log.1"
    (
        # bash ignores these in the background, and programs would inherit that
        trap - INT QUIT
        exec_with "$NATIVE/$1.env" setsid "$NATIVE/quorun" serve
    ) >> "$NATIVE/$1.log" 2>&1 &
    # bash would report its death
    disown "$!" 2> /dev/null || true
    process_identity "$!" > "$NATIVE/$1.process" || true
}

native_recreate() {
    local node
    stop_processes "$@"
    cmp -s "$NATIVE_PROGRAM" "$NATIVE/quorun" || place_program "$NATIVE_PROGRAM" "$NATIVE/quorun"
    for node; do
        node_settings "$node" > "$NATIVE/$node.env"
        native_start "$node"
    done
}

native_start_all() { native_recreate node1 node2 node3; }

native_is_current() { [[ $(node_settings "$1") == "$(cat "$NATIVE/$1.env")" ]]; }

native_check() {
    node_settings "$1" > "$WORK/check.env"
    (exec_with "$WORK/check.env" "$NATIVE_PROGRAM" serve --check)
}

native_listen_address() { ! native_has_exited "$1" && (exec_with "$NATIVE/$1.env" printenv QUORUN_HTTP); }

native_join_url() { echo "http://$(address_of "$1")"; }

native_quorun() { (exec_with "$NATIVE/$1.env" env "QUORUN_URL=$(native_join_url "$1")" "$NATIVE/quorun" "${@:2}"); }

native_logs() {
    local node
    for node; do
        tail -n 30 "$NATIVE/$node.log" | sed "s/^/$node | /"
    done
}

native_erase() {
    stop_processes "$1"
    rm -rf "${NATIVE:?}/$1"
}

native_down() {
    stop_processes node1 node2 node3
    # Like a start, the check removes the sandboxes that killed nodes have left.
    (exec_with "$NATIVE/node1.env" timeout "$STOP_SECONDS" "$NATIVE/quorun" serve --check) > /dev/null 2>&1 || true
    [[ ${1-} == --volumes ]] || return 0
    # on NFS, a directory with an open file cannot be removed
    exec 7>&-
    rm -rf "$NATIVE"
}
