# Chooses between nodes in containers (compose.sh) and native nodes (native.sh).
#
# The two kinds do not share data. So a cluster keeps its kind until its data is removed, or QUORUN_EXECUTOR names the other.

# docker or native
EXECUTOR=docker
# the reason for native nodes, and the way to containers
WHY_NATIVE=
TO_CONTAINERS=
# the directory of the native nodes
NATIVE=
# a file that exists while an engine has data of this cluster, because a stopped engine cannot be asked
ENGINE_MARK=
# 1 if the host has an engine that does not answer
ENGINE_IS_SILENT=0

# Calls the function docker_ACTION or native_ACTION.
nodes() { "${EXECUTOR}_$1" "${@:2}"; } # ACTION [ARGUMENT]...

# Succeeds if an engine answers, or the user means one. require_engine says what it lacks.
expects_engine() {
    local context
    if ((INSTALL)) || ! is_linux || [[ ${DOCKER_CONTEXT:-default} != default || ${CONTAINER_HOST-} ]] \
        || is_named DOCKER_HOST || is_named QUORUN_DOCKER_SOCKET || is_named QUORUN_RUNTIME; then
        return 0
    fi

    find_client
    if ! have docker; then
        [[ -w $SOCKET ]]
        return
    fi
    ! engine_answers || return 0

    context=$(docker context inspect --format '{{.Name}}' 2> /dev/null) || context=default
    # join_docker_group helps a member whose login is older than the membership
    [[ $context != default ]] || [[ -S $SOCKET && ! -w $SOCKET && " $(id -Gn "$EUID" 2> /dev/null) " == *' docker '* ]]
}

choose_executor() {
    local project named
    project=$(plain_setting COMPOSE_PROJECT_NAME) || true
    project=${project//[^a-zA-Z0-9_-]/_}
    NATIVE=$PWD/.clusters/${project:-default}
    ENGINE_MARK=$NATIVE.in-engine
    TO_CONTAINERS="$DEPLOY down --volumes, then $DEPLOY up --install-engine"

    named=$(plain_setting QUORUN_EXECUTOR) || true
    if [[ $named == docker ]]; then
        return
    elif [[ $named == native ]]; then
        is_linux || die "native nodes need Linux; unset QUORUN_EXECUTOR to run the nodes in containers"
        ((! INSTALL)) || misuse "--install-engine does not go with QUORUN_EXECUTOR=native"
        WHY_NATIVE="QUORUN_EXECUTOR is native"
        TO_CONTAINERS="$DEPLOY down, then QUORUN_EXECUTOR=docker $DEPLOY up"
    elif [[ $named ]]; then
        die "QUORUN_EXECUTOR is \"$named\"; choose docker or native"
    elif [[ -d $NATIVE ]]; then
        [[ ! -e $ENGINE_MARK ]] \
            || die "both a container engine and native nodes have data of this cluster; set QUORUN_EXECUTOR to docker or native"
        ((! INSTALL)) || die "native nodes have the data of this cluster, and containers would start without it." \
            "Delete it with $DEPLOY down --volumes, or keep it: $DEPLOY down, and set QUORUN_EXECUTOR=docker"
        WHY_NATIVE="This cluster was created without containers"
    elif [[ -e $ENGINE_MARK ]] || expects_engine; then
        return 0
    elif have docker || [[ -S $SOCKET ]]; then
        ENGINE_IS_SILENT=1
        WHY_NATIVE="The container engine does not answer this user, so any cluster in it is left alone"
    else
        WHY_NATIVE="This host has no container engine"
    fi
    EXECUTOR=native
}

# Prints what a user can do whose engine is refused.
native_alternative() {
    is_linux || return 0
    if [[ -e $ENGINE_MARK ]]; then
        echo "The engine has the data of this cluster. For a separate cluster without containers: QUORUN_EXECUTOR=native $DEPLOY up"
    else
        echo "For a cluster without containers: QUORUN_EXECUTOR=native $DEPLOY up"
    fi
}

# Nodes in containers also start from a checkout that is read-only.
mark_engine() { { mkdir -p "${ENGINE_MARK%/*}" && touch "$ENGINE_MARK"; } 2> /dev/null || true; }
