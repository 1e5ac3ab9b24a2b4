# Runs the nodes in containers. Each function docker_ACTION has a twin in native.sh, and `nodes ACTION` calls the right one.

# Prepares a command that needs no settings.
docker_open() { require_engine; }

# Reads and checks the settings of the user's cluster.
docker_prepare_settings() {
    check_names
    ALTERNATIVE=$(native_alternative)
    require_engine
    check_engine
    ALTERNATIVE=
    find_socket
    read_settings
    name_node_image
    check_files
    check_engine_settings
    check_ports
    find_token
}

name_node_image() {
    QUORUN_NODE_IMAGE=$(setting QUORUN_NODE_IMAGE)
    export QUORUN_NODE_IMAGE=${QUORUN_NODE_IMAGE:-$NODE_IMAGE}
}

compose_up() { # OPTION|SERVICE...
    if ! compose up -d --no-build "$@" 2>&1 | tee "$WORK/up.log"; then
        if grep -q -e 'already allocated' -e 'already in use' "$WORK/up.log"; then
            die "a port of the nodes is taken by something else; set QUORUN_HTTP_PORT_1, _2, _3 to free ones"
        fi
        die "compose could not start the nodes; what it said is above"
    fi
}

docker_start_all() { compose_up --remove-orphans node1 node2 node3; }

# Restarts a node with the current program and settings.
docker_recreate() { compose_up --no-deps --force-recreate "$1"; } # SERVICE

# Starts a node with the settings that it had.
docker_start() { compose start "$1" || die "compose could not start $1; $DEPLOY up starts all nodes"; } # SERVICE

docker_kill() { compose kill "$1" || die "compose could not kill $1"; } # SERVICE

# Succeeds if waiting for a node is in vain. The engine restarts a container that exits.
docker_has_exited() { false; } # SERVICE

# Succeeds if a node has the program and the settings that a new one would get.
docker_is_current() { # SERVICE
    local found image settings
    found=$(docker inspect --format '{{.Image}} {{index .Config.Labels "com.docker.compose.config-hash"}}' "$(compose ps -q "$1")")
    image=$(docker image inspect --format '{{.Id}}' "$QUORUN_NODE_IMAGE")
    settings=$(compose config --hash "$1")
    [[ $found == "$image ${settings##* }" ]]
}

# Has the new program check a node's settings.
docker_check() { compose run --rm --no-deps -T "$1" serve --check < /dev/null; } # SERVICE

# Prints the HOST:PORT on this host of a node that runs.
docker_listen_address() { compose port "$1" 8080; } # SERVICE

# Prints the URL at which the other nodes reach a node.
docker_join_url() { echo "http://$1:8080"; } # SERVICE

# Runs the command line with a node's address and token.
docker_quorun() { compose exec -T "$1" quorun "${@:2}" < /dev/null; } # SERVICE ARGUMENT...

docker_logs() { # SERVICE...
    compose ps
    compose logs --tail=30 "$@"
}

# Stops a node and deletes its data.
docker_erase() { # SERVICE
    compose stop "$1" || die "compose could not stop $1"
    compose run --rm --no-deps -T --entrypoint find "$1" /data -mindepth 1 -delete < /dev/null \
        || die "the data directory of $1 could not be emptied"
}

docker_down() { # [--volumes]
    stop_cluster "$@"
    [[ ${1-} != --volumes ]] || rm -f "$ENGINE_MARK" || true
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
