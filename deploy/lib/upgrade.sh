# Replaces the nodes of the local cluster one after the other.

# Time for which a drained node still serves, so that a proxy sees its /readyz fail first.
readonly NOTICE_SECONDS=5
# Time to wait for the jobs of a drained node. SIGTERM gives them 16 s more.
readonly DRAIN_SECONDS=60

# The node that is drained and not yet replaced. An interrupted upgrade gives it work again.
DRAINED=

# Prints a number from a node's /readyz, or nothing.
readiness() { # ADDRESS FIELD
    http 5 GET "$1" /readyz | sed -nE "s/.*\"$2\": *([0-9]+).*/\\1/p" || true
}

leads() { # ADDRESS
    local id
    id=$(readiness "$1" node)
    [[ $id && $id == "$(readiness "$1" leader)" ]]
}

runs_jobs() { # ADDRESS
    [[ "$(AUTHORIZATION=$TOKEN http 5 GET "$1" /metrics)" =~ $'\n'quorun_(slots_busy|results_storing)' '[1-9] ]]
}

set_draining() { # ADDRESS true|false
    AUTHORIZATION=$TOKEN http 30 POST "$1" "/v1/cluster/nodes/$(readiness "$1" node)/drain" "{\"draining\": $2}" || true
}

# Waits until a node has neither jobs nor the leadership.
drain() { # SERVICE
    local answer began
    DRAINED=$(address_of "$1") || die "$1 has stopped"
    answer=$(set_draining "$DRAINED" true)
    if [[ $answer == 40[13]* ]]; then
        say "$1 drains when it stops, for 16 s at most: QUORUN_TOKEN or QUORUN_TOKEN_FILE names no admin's token"
        return
    fi
    if [[ $answer == 503*--tokens* ]]; then
        say "$1 drains when it stops, for 16 s at most: it has no tokens yet, and so refuses all clients"
        return
    fi
    [[ $answer == 200* ]] || die "$1 could not be drained: ${answer:-no answer}"
    began=$SECONDS
    while ((SECONDS - began < NOTICE_SECONDS)) || leads "$DRAINED" || runs_jobs "$DRAINED"; do
        if ((SECONDS - began >= DRAIN_SECONDS)); then
            ! leads "$DRAINED" || die "no other node takes over the leadership from $1"
            say "$1 still runs jobs; other nodes repeat those that do not end within 16 s"
            return
        fi
        sleep 0.5
    done
}

# Replaces the outdated nodes, the leader last, and ends the script at the first problem. A node
# that is not ready goes first: the cluster can spare no other one.
upgrade_nodes() { # [SERVICE that is not ready]
    local node pending=()
    for node in node1 node2 node3; do
        if [[ $node == "${1-}" ]]; then
            say "replacing $node, which is not ready"
            recreate_node "$node"
        elif nodes is_current "$node"; then
            say "$node is up to date"
        else
            pending+=("$node")
        fi
    done
    while ((${#pending[@]} > 0)); do
        if leads "$(address_of "${pending[0]}")"; then
            pending=("${pending[@]:1}" "${pending[0]}")
        fi
        node=${pending[0]}
        pending=("${pending[@]:1}")
        say "replacing $node${pending[*]:+; still to do: ${pending[*]}}"
        drain "$node"
        # another node may have failed meanwhile
        wait_for_nodes "$node"
        recreate_node "$node"
        DRAINED=
    done
}
