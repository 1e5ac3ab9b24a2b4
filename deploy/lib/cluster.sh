# Starts, queries and stops the nodes of the compose deployment.

readonly READY_SECONDS=120
readonly PYTHON_JOB='print(sum(range(10)))'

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

# Where this machine reaches a node.
address_of() { # SERVICE
    local address
    address=$(compose port "$1" 8080 2> /dev/null) && [[ $address ]] || return 1
    case ${address%:*} in
        0.0.0.0 | '[::]' | ::) address=127.0.0.1:${address##*:} ;;
    esac
    printf '%s\n' "$address"
}

is_ready() { # SERVICE
    local address
    address=$(address_of "$1") && [[ "$(http 5 GET "$address" /readyz)" == 200* ]]
}

start_nodes() { # OPTION|SERVICE...
    if ! compose up -d --no-build "$@" 2>&1 | tee "$WORK/up.log"; then
        if grep -q -e 'already allocated' -e 'already in use' "$WORK/up.log"; then
            die "a port of the nodes is taken by something else; set QUORUN_HTTP_PORT_1, _2, _3 to free ones"
        fi
        die "compose could not start the nodes; what it said is above"
    fi
    wait_for_nodes
}

# Prints the nodes that are not ready.
unready_nodes() { # [SERVICE to leave out]
    local node
    for node in node1 node2 node3; do
        [[ $node == "${1-}" ]] || is_ready "$node" || printf '%s ' "$node"
    done
}

wait_for_nodes() { # [SERVICE to leave out]
    local end=$((SECONDS + READY_SECONDS)) missing
    while :; do
        read -ra missing <<< "$(unready_nodes "${1-}")"
        ((${#missing[@]} > 0)) || return 0
        if ((SECONDS >= end)); then
            compose ps >&2 || true
            compose logs --tail=30 "${missing[@]}" >&2 || true
            die "not ready after $READY_SECONDS s: ${missing[*]}; the logs are above"
        fi
        sleep 0.5
    done
}

# Waits until all three nodes vote. The container of a node that has joined has the token with which it did.
wait_for_vote() { # SERVICE
    if ! compose exec -T "$1" quorun cluster help wait < /dev/null > /dev/null 2>&1; then
        say "the program of $1 cannot wait for its vote; stop no other node until quorun cluster status shows three voters"
        return
    fi
    say "waiting until $1 votes"
    compose exec -T "$1" quorun cluster wait --voters 3 < /dev/null \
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
        start_nodes --remove-orphans node1 node2 node3
    fi
}

first_job() { # SERVICE
    local address answer='' end=$((SECONDS + 60))
    address=$(address_of "$1") || die "$1 has no port"
    while ((SECONDS < end)); do
        answer=$(AUTHORIZATION=$TOKEN http 60 POST "$address" /lang/python "$PYTHON_JOB") || true
        if [[ $answer == $'200\n45' ]]; then
            say "$PYTHON_JOB, posted to $1: 45"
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
    compose logs --tail=30 >&2 || true
    die "the first job, posted to $1 at $address, should give 45 and gave: ${answer:-nothing}"
}

# The ids of the clusters whose nodes are, or were, in this project's containers; the sandboxes carry them.
cluster_ids() {
    local container
    for container in $(compose ps -a -q 2> /dev/null); do
        docker cp "$container:/data/identity.json" - 2> /dev/null | tar -xOf - 2> /dev/null \
            | sed -n 's/.*"cluster": *"\([^"]*\)".*/\1/p' || true
    done | sort -u
}

sandboxes_of() { docker ps -a -q --filter "label=quorun.cluster=$1"; }

# Removes the tags that keep images for the sessions of a cluster.
release_images() { # CLUSTER
    docker images --format '{{.Repository}}:{{.Tag}}' "quorun.invalid/kept:$1-*" | xargs -n 1 docker rmi > /dev/null 2>&1 || true
}

# The sandboxes' own program lies in a volume that all clusters of one version share; a node fills it again when needed.
remove_warden() {
    [[ -z "$(docker ps -q --filter label=quorun.cluster)" ]] || return 0
    docker volume ls -q --filter name=quorun-warden- | xargs -n 1 docker volume rm > /dev/null 2>&1 || true
}

stop_cluster() { # [--volumes]
    local id ids
    ids=$(cluster_ids)
    # the sandboxes go before the volume that they share with the nodes
    compose stop || die "compose could not stop the nodes"
    for id in $ids; do
        # -v: also what an image's own VOLUME lines have made; one that has gone by itself meanwhile is no failure
        sandboxes_of "$id" | xargs docker rm -f -v > /dev/null 2>&1 || true
        [[ ${1-} != --volumes ]] || release_images "$id"
    done
    # compose forgets the volume that QUORUN_FILES has taken the place of
    QUORUN_FILES='' compose down --remove-orphans "$@" || die "compose could not remove the nodes"
    remove_warden
}
