# Finds and removes what a run of the tests has left. Other clusters may use the same engine, so only this is removed:
#
# - containers of the clusters that tests have recorded in $WORK/test-clusters
# - processes whose TMPDIR is within TEST_TMPDIR
# - volumes with the warden that are new, and that no container uses

# Time in which stopping nodes and the engine must be done.
readonly LEFTOVER_SECONDS=60

warden_volumes() { docker volume ls -q --filter name=quorun-warden-; }

# Prints the id, the cluster and the state of the containers of all clusters.
cluster_containers() { docker ps -a --filter label=quorun.cluster --format '{{.ID}} {{.Label "quorun.cluster"}} {{.State}} {{.Names}}'; }

# Notes what the engine has before the tests.
note_engine() {
    : > "$WORK/test-clusters"
    warden_volumes > "$WORK/volumes-before"
}

test_containers() {
    cluster_containers | awk 'FILENAME == ARGV[1] { of_test[$1]; next } $2 in of_test' "$WORK/test-clusters" -
}

test_processes() {
    { grep -lzE "^TMPDIR=$TEST_TMPDIR(/|\$)" /proc/[0-9]*/environ 2> /dev/null || true; } | cut -d / -f 3
}

leftovers() {
    local process
    if [[ -e $WORK/volumes-before ]]; then
        test_containers | sed 's/^/container /'
    fi
    for process in $(test_processes); do
        echo "process $process $(tr '\0' ' ' 2> /dev/null < "/proc/$process/cmdline" | cut -c 1-200)"
    done
}

check_leftovers() {
    local left end=$((SECONDS + LEFTOVER_SECONDS))
    left=$(leftovers)
    while [[ $left ]]; do
        ((SECONDS < end)) || die "the tests have left this behind:"$'\n'"$left"
        sleep 0.5
        left=$(leftovers)
    done
}

remove_leftovers() {
    if [[ $TEST_TMPDIR ]]; then
        # the nodes of an interrupted test stop by themselves, and remove their sandboxes
        local end=$((SECONDS + 10))
        while [[ $(test_processes) ]] && ((SECONDS < end)); do sleep 0.2; done
        test_processes | xargs -r kill -KILL 2> /dev/null
    fi
    [[ -e $WORK/volumes-before ]] || return 0
    test_containers | cut -d ' ' -f 1 | xargs -r docker rm -f -v > /dev/null 2>&1
    # a node that is killed leaves its layers until its next start
    docker images -q quorun.invalid/layer | xargs -r docker inspect -f '{{index .Config.Labels "quorun.cluster"}} {{.Id}}' \
        | awk 'FILENAME == ARGV[1] { of_test[$1]; next } $1 in of_test { print $2 }' "$WORK/test-clusters" - \
        | xargs -r docker rmi > /dev/null 2>&1
    warden_volumes | grep -vxFf "$WORK/volumes-before" | xargs -r docker volume rm > /dev/null 2>&1
}
