# Tests that web pages cannot use the compose deployment, and that its clients can.

# Fails unless a request with these headers gets this status.
expect_status() { # STATUS ADDRESS PATH HEADER...
    local status header options=()
    for header in "${@:4}"; do
        options+=(-H "$header")
    done
    status=$(curl -s --noproxy '*' --max-time 60 -o /dev/null -w '%{http_code}' "${options[@]}" "http://$2$3") || true
    [[ $status == "$1" ]] || die "$2$3 with \"${*:4}\" should answer $1, not $status"
}

check_guards() {
    local node address path
    for node in node1 node2 node3; do
        [[ "$(compose port "$node" 8080)" == 127.0.0.1:* ]] || die "$node has no tokens, and other hosts reach it"
        address=$(address_of "$node")
        for path in /v1/cluster /mcp; do
            # a page whose name now leads to this host, and a page that calls the address
            expect_status 403 "$address" "$path" 'Host: page.example'
            expect_status 403 "$address" "$path" 'Host: page.example' 'Origin: http://page.example' 'X-Forwarded-For: 127.0.0.1'
            expect_status 403 "$address" "$path" 'Origin: http://page.example'
        done
        expect_status 200 "$address" /v1/cluster "Origin: http://$address"
        expect_status 200 "$address" /v1/cluster "Host: localhost:${address##*:}"
        expect_status 403 "$address" /v1/cluster 'Host: quorun.example.org' 'Sec-Quorun-Proxy: 1'
        compose exec -T node1 quorun cluster status --url "http://$node:8080" < /dev/null > /dev/null \
            || die "a container cannot call $node by its name"
    done
}
