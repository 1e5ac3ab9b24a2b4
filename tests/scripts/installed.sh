#!/usr/bin/env bash
# Tests a program outside the checkout: installed.sh PROGRAM. Needs an engine on which deploy.sh has built the sandbox image.
set -euo pipefail
program=$(realpath "$1")
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
. deploy/lib/common.sh
tree=$PWD
XDG_DATA_HOME=$(mktemp -d)
export XDG_DATA_HOME
trap 'rm -rf "$XDG_DATA_HOME"' EXIT
cd "$XDG_DATA_HOME"
unset "${!QUORUN_@}"

expect() { # CODE WORDS ARGUMENT...
    local output code=0
    output=$(timeout 300 "$program" "${@:3}" 2>&1) || code=$?
    [[ $code == "$1" && $output == *"$2"* ]] || die "quorun ${*:3} should end with $1 and \"$2\", not with $code and: $output"
}

expect 2 'quorun: there is no extra image none, but data,' images --extra none
for directory in image extra; do
    diff -r -x __pycache__ -x node_modules -x '.*' {"$tree",quorun-local}/sandbox/"$directory"
done
QUORUN_SLOT=1 expect 1 'did you mean QUORUN_SLOTS?' up

export QUORUN_HTTP=127.0.0.1:0
expect 0 'a program in python has run' doctor
expect 1 'runsc install' doctor -- --runtime none
sed 's|^image = .*|image = "quorun/sandbox:none"|' "$tree/sandbox/image/languages.toml" > languages.toml
expect 1 'Build it: quorun images' doctor -- --languages languages.toml
DOCKER_HOST=unix://$PWD/none.sock expect 1 "$PWD/none.sock" doctor
say "the program carries its recipes, and its doctor names problems"
