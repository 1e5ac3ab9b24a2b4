# Starts and queries the nodes of the local cluster, in containers or native.

readonly READY_SECONDS=120
FIRST_LANGUAGE=python
FIRST_SOURCE='print(sum(range(10)))'

# One HTTP exchange with a node: the status on the first line, then the body. bash is enough, curl may be missing. A token
# is in AUTHORIZATION: the environment of a process is its user's alone, its arguments are not.
http() { # SECONDS METHOD HOST:PORT PATH [BODY]
    # shellcheck disable=SC2016
    timeout "$1" bash -c '
        exec 3<> "/dev/tcp/${2%:*}/${2##*:}" || exit 1
        token=${AUTHORIZATION:+"Authorization: Bearer $AUTHORIZATION"$'\''\r\n'\''}
        printf "%s %s HTTP/1.0\r\nHost: %s\r\n%sContent-Length: %s\r\n\r\n%s" "$1" "$3" "$2" "$token" "${#4}" "$4" >&3
        read -r _ status _ <&3 || exit 1
        while read -r line <&3 && [[ ${line%?} ]]; do :; done
        printf "%s\n" "$status"
        cat <&3
    ' http "$2" "$3" "$4" "${5-}" 2> /dev/null
}

# Where this host reaches a node.
address_of() { # SERVICE
    local address
    address=$(nodes listen_address "$1" 2> /dev/null) && [[ $address ]] || return 1
    case ${address%:*} in
        0.0.0.0 | '[::]' | ::) address=127.0.0.1:${address##*:} ;;
    esac
    printf '%s\n' "$address"
}

is_ready() { # SERVICE
    local address
    address=$(address_of "$1") && [[ "$(http 5 GET "$address" /readyz)" == 200* ]]
}

recreate_node() { # SERVICE
    nodes recreate "$1"
    wait_for_nodes
}

# Prints the nodes that are not ready.
unready_nodes() { # [SERVICE to leave out]
    local node
    for node in node1 node2 node3; do
        [[ $node == "${1-}" ]] || is_ready "$node" || printf '%s ' "$node"
    done
}

# Ends the script with their logs if awaited nodes have exited, or the time is up.
check_waiting() { # END SERVICE...
    local node
    for node in "${@:2}"; do
        if nodes has_exited "$node"; then
            nodes logs "$node" >&2 || true
            die "$node has exited; its log is above"
        fi
    done
    if ((SECONDS >= $1)); then
        nodes logs "${@:2}" >&2 || true
        die "not ready after $READY_SECONDS s: ${*:2}; the logs are above"
    fi
}

wait_for_nodes() { # [SERVICE to leave out]
    local end=$((SECONDS + READY_SECONDS)) missing
    while :; do
        read -ra missing <<< "$(unready_nodes "${1-}")"
        ((${#missing[@]} > 0)) || return 0
        check_waiting "$end" "${missing[@]}"
        sleep 0.5
    done
}

# Waits until all three nodes vote. A node that has joined has the token with which it did.
wait_for_vote() { # SERVICE
    if ! nodes quorun "$1" cluster help wait > /dev/null 2>&1; then
        say "the program of $1 cannot wait for its vote; stop no other node until quorun cluster status shows three voters"
        return
    fi
    say "waiting until $1 votes"
    nodes quorun "$1" cluster wait --voters 3 \
        || die "$1 does not vote yet; stop no other node until this succeeds: quorun cluster wait --voters 3"
}

has_ready_node() { is_ready node1 || is_ready node2 || is_ready node3; }

# Brings all nodes to the current image and settings. A cluster that works keeps working.
start_cluster() { # [--rolling]: fail unless it works
    local missing
    check_nodes
    read -ra missing <<< "$(unready_nodes)"
    if ((${#missing[@]} <= 1)); then
        upgrade_nodes "${missing[@]}"
    elif [[ ${1-} ]]; then
        die "not ready: ${missing[*]}. An upgrade needs two ready nodes; $DEPLOY up starts all at once"
    else
        say "starting three nodes"
        nodes start_all
        wait_for_nodes
    fi
}

first_job() { # SERVICE
    local address answer='' end=$((SECONDS + 60))
    address=$(address_of "$1") || die "$1 has no port"
    while ((SECONDS < end)); do
        answer=$(AUTHORIZATION=$TOKEN http 60 POST "$address" "/lang/$FIRST_LANGUAGE" "$FIRST_SOURCE") || true
        if [[ $answer == $'200\n45' ]]; then
            say "$FIRST_SOURCE, posted to $1: 45"
            return
        fi
        if [[ $answer == 401* && -z $TOKEN ]]; then
            say "no first job: the nodes require an API token; set QUORUN_TOKEN or QUORUN_TOKEN_FILE"
            return
        fi
        # a node may be busy just after its start; anything else will not get better
        [[ -z $answer || $answer == 429* || $answer == 503* ]] || break
        sleep 1
    done
    nodes logs node1 node2 node3 >&2 || true
    die "the first job, posted to $1 at $address, should give 45 and gave: ${answer:-nothing}"
}
