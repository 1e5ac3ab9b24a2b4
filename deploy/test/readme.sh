# Runs the README's own commands on a cluster of the tests.

# What "Lose a node" prints. The job cannot end before the kill, so it has a second attempt only if its own node was killed.
# shellcheck disable=SC2034 # the tests that source this file use it
readonly LOST_NODE_OUTPUT='is killed*{"attempts":[2-9],"stdout":"still here"}*runs at'

# Copies what the README's commands need, without the settings and the cluster of this checkout.
copy_checkout() { # DIRECTORY
    mkdir "$1"
    cp -R --parents Cargo.toml README.md deploy.sh deploy/lib docker-compose.yaml sandbox/image/languages.toml "$1"
}

# Prints the commands in a section of a page.
commands_of() { # PAGE HEADING
    awk -v heading="$2" '/^##+ / { is_section = substr($0, length($1) + 2) == heading } /^```/ { is_code = /sh$/; next } is_section && is_code' "$1"
}

# Runs the commands of a section. Only their ports are replaced, by QUORUN_HTTP_PORT_1 to _3.
run_readme() { # HEADING [WRAPPER]...
    local commands
    commands=$(commands_of README.md "$1" \
        | sed -E "s#'(http://[^']*)'#\"\\1\"#; s/:808([012])/:\${ports[\\1]}/; s/8080 \\+ ([^)]*)/ports[\\1]/")
    [[ $commands ]] || die "the README has no commands under \"$1\""
    [[ $commands != *808* ]] || die "a port of the README is not replaced: $commands"
    no_proxy=127.0.0.1 timeout 300 "${@:2}" bash -o pipefail -ec \
        "ports=($QUORUN_HTTP_PORT_1 $QUORUN_HTTP_PORT_2 $QUORUN_HTTP_PORT_3); $commands"
}
