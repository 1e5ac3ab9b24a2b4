# Tests the image `native` with the commands of docs/operating/deployment.md, in a container without any capability.

# the name of the container and of its volume
TEST_CONTAINER=quorun-native-test-$$
TEST_NATIVE_IMAGE=quorun.invalid/native:test-$$

try_unprivileged_container() { # NODE_IMAGE
    local token address output orphan run=(docker run --cap-drop ALL -v "$TEST_CONTAINER:/data")
    prepare_native_image "$TEST_NATIVE_IMAGE" "$1"

    output=$(timeout 60 "${run[@]}" --rm "$TEST_NATIVE_IMAGE" 2>&1) || true
    [[ $output == *'there are no --tokens'* ]] || die "the container should refuse to start without tokens, and said: $output"

    token=$("${run[@]}" --rm "$TEST_NATIVE_IMAGE" token new --name me --role admin --file /data/tokens.toml)
    address=127.0.0.1:$(free_ports 1)
    "${run[@]}" -d --name "$TEST_CONTAINER" -p "$address:8080" -e QUORUN_TOKENS=/data/tokens.toml "$TEST_NATIVE_IMAGE" > /dev/null
    await_in_container "the node is not ready" 'quorun health'

    expect_status 401 "$address" /v1/cluster
    # Node is the one toolchain of the image outside /usr
    output=$(AUTHORIZATION=$token http 120 POST "$address" /lang/javascript 'console.log(6 * 7)') || true
    [[ $output == $'200\n42' ]] || die "a job in the container gave: $output"
    [[ $(docker exec "$TEST_CONTAINER" id -u) == [1-9]* ]] || die "the node runs as root"

    orphan=$(docker exec "$TEST_CONTAINER" sh -c 'sleep 600 > /dev/null 2>&1 & echo $!')
    docker exec "$TEST_CONTAINER" kill "$orphan"
    await_in_container "an orphan is not reaped" "[ ! -e /proc/$orphan ]"

    docker stop -t 30 "$TEST_CONTAINER" > /dev/null
    [[ $(docker wait "$TEST_CONTAINER") == 0 ]] || die "the node did not stop in order"
    say "an unprivileged container runs a job"
}

await_in_container() { # FAILURE CONDITION
    docker exec "$TEST_CONTAINER" timeout "$READY_SECONDS" sh -c "until $2; do sleep 0.2; done" > /dev/null 2>&1 \
        || die "$1; the container's log: $(docker logs --tail 30 "$TEST_CONTAINER" 2>&1)"
}

remove_unprivileged_container() {
    docker rm -f -v "$TEST_CONTAINER"
    docker volume rm "$TEST_CONTAINER"
    docker rmi "$TEST_NATIVE_IMAGE"
}
