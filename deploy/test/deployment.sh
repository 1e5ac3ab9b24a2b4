# Tests the deployments on one host from start to end.

. deploy/test/guards.sh
. deploy/test/readme.sh
. deploy/test/unprivileged.sh

TEST_PROJECT=quorun-test-$$
TEST_IMAGE=quorun.invalid/node:test-$$

first_jobs() {
    local node
    for node in node1 node2 node3; do
        first_job "$node"
    done
}

lose_node_as_in_readme() {
    local output
    copy_checkout "$WORK/readme"
    output=$(cd "$WORK/readme" && COMPOSE_PROJECT_NAME=$TEST_PROJECT run_readme 'Lose a node' 2>&1) \
        || die "the README's commands for a lost node have failed: $output"
    [[ $output == *$LOST_NODE_OUTPUT* ]] || die "the README's commands for a lost node have printed: $output"
    wait_for_nodes
}

replace_removed_node() {
    local answer end=$((SECONDS + READY_SECONDS))
    answer=$(http 20 DELETE "$(address_of node1)" /v1/cluster/nodes/2)
    [[ $answer == 200* ]] || die "node 2 could not be removed: $answer"
    while is_ready node2; do
        ((SECONDS < end)) || die "node 2 was removed and is still ready"
        sleep 0.5
    done
    replace node2
}

# A changed setting has to reach every node, and a second run has to replace none.
upgrade_all_nodes() {
    local node containers
    export QUORUN_MAX_QUEUE=4321
    upgrade_nodes
    for node in node1 node2 node3; do
        [[ "$(compose exec -T "$node" printenv QUORUN_MAX_QUEUE)" == 4321 ]] || die "the upgrade has left out $node"
    done
    containers=$(compose ps -q)
    upgrade_nodes
    [[ "$(compose ps -q)" == "$containers" ]] || die "an upgrade without a change has replaced nodes"
    first_job node1
}

# Gives the deployment that is tested names, ports, volumes and an image of its own: a cluster that the user runs is not
# touched.
separate_deployment() {
    # settings are for the cluster that the user runs; what says where the engine is holds for this one too
    local socket
    socket=$(setting QUORUN_DOCKER_SOCKET)
    unset "${!QUORUN_@}" COMPOSE_PROJECT_NAME COMPOSE_FILE
    [[ -z $socket ]] || export QUORUN_DOCKER_SOCKET=$socket
    export QUORUN_NODE_IMAGE=$TEST_IMAGE QUORUN_CLUSTER=$TEST_PROJECT
    read -r QUORUN_HTTP_PORT_1 QUORUN_HTTP_PORT_2 QUORUN_HTTP_PORT_3 < <(free_ports 3 | xargs)
    export QUORUN_HTTP_PORT_1 QUORUN_HTTP_PORT_2 QUORUN_HTTP_PORT_3
    : > "$WORK/empty.env"
    COMPOSE_OPTIONS=(--env-file "$WORK/empty.env" -p "$TEST_PROJECT" -f docker-compose.yaml)
}

# Deploys three nodes, has each run a job, lets a killed and a removed one come back, upgrades them, and removes them.
try_compose() {
    local id ids left
    read_settings
    separate_deployment
    : > "$WORK/deployed"
    prepare_node "$(cat "$WORK/program")"
    start_cluster
    first_jobs
    check_guards
    lose_node_as_in_readme
    replace_removed_node
    upgrade_all_nodes
    ids=$(cluster_ids)
    stop_cluster --volumes
    left=$(
        docker ps -a -q --filter "label=com.docker.compose.project=$TEST_PROJECT"
        docker volume ls -q --filter "label=com.docker.compose.project=$TEST_PROJECT"
        docker network ls -q --filter "label=com.docker.compose.project=$TEST_PROJECT"
        for id in $ids; do
            sandboxes_of "$id"
        done
    )
    [[ -z $left ]] || die "the deployment left something behind: $left"
}

try_deployment() {
    try_compose
    try_unprivileged_container "$TEST_IMAGE"
    tests/scripts/native_start.sh "$(cat "$WORK/program")"
}

# Removes the deployment, however far its test came.
remove_deployment() {
    [[ -e $WORK/deployed ]] || return 0
    (read_settings && separate_deployment && stop_cluster --volumes)
    remove_unprivileged_container
    docker rmi -f "$TEST_IMAGE"
} > /dev/null 2>&1
