#!/usr/bin/env bash
# Tests the functions of deploy.sh that read settings, on files as people write them. Needs a Docker engine with compose.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
# shellcheck source=deploy.sh
. ./deploy.sh

directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
# shellcheck disable=SC2034 # used by the functions
WORK=$directory
cp docker-compose.yaml "$directory"
cd "$directory"
unset "${!QUORUN_@}"

equal() { # WHAT FOUND EXPECTED
    [[ $2 == "$3" ]] || die "$1: found \"$2\", expected \"$3\""
}

# commands of compose alone take the image that deploy.sh makes
equal "the images of compose" "$(sed -nE 's/^ *image: (\$\{[A-Z_]+:-)?([^}]*).*/\2/p' docker-compose.yaml | xargs)" \
    "$NODE_IMAGE ${SANDBOX_IMAGE/quorun/quorun.invalid}"
grep -qF "sandbox:$VERSION/tag?repo=${SANDBOX_IMAGE%:*}&tag=$VERSION'" docker-compose.yaml || die "compose does not give the name $SANDBOX_IMAGE"

# NAME=VALUE as it stands in the file, and the value that is meant
require_engine
prepare_base
while IFS='|' read -r text expected; do
    printf '%b' "$text" > .env
    read_settings
    equal "$text" "$(setting QUORUN_FILES)" "$expected"
    read_plain_settings
    equal "$text, without compose" "$(setting QUORUN_FILES)" "$expected"
done << 'END'
QUORUN_FILES=./conf   # tokens\n|./conf
QUORUN_FILES="./my conf" # tokens\n|./my conf
QUORUN_FILES='./a#b'|./a#b
export QUORUN_FILES = ./conf\r\nQUORUN_SLOTS=2\r\n|./conf
\xef\xbb\xbfQUORUN_FILES=./conf\n|./conf
QUORUN_FILES=\n|
# QUORUN_FILES=./conf\n|
END

# what only compose can read, and a word of the refusal
while IFS='|' read -r text expected; do
    printf '%s\n' "$text" > .env
    message=$(read_plain_settings 2>&1) && die "$text was accepted without compose"
    [[ $message == *"$expected"* ]] || die "$text was refused with: $message"
done << 'END'
QUORUN_FILES=${HOME}/conf|QUORUN_FILES
QUORUN_TOKENS="a\tb"|QUORUN_TOKENS
AWS_REGION='open|AWS_REGION
QUORUN_TOKENS /etc/quorun/tokens.toml|NAME=VALUE
END

# a name and the one that it is taken for
while read -r name meant; do
    printf '\xef\xbb\xbf# settings\r\nexport %s = 1 # no such name\r\n' "$name" > .env
    message=$(check_names 2>&1) && die "$name was accepted"
    equal "$name" "$message" "${0##*/}: $name is not a setting of this deployment; did you mean $meant?"
    rm .env
    message=$(export "$name=1" && check_names 2>&1) && die "$name was accepted in the environment"
done << 'END'
QUORUN_MAX_WALL QUORUN_MAX_WALL_MS
QUORUN_SLOT QUORUN_SLOTS
quorun_slots QUORUN_SLOTS
QUORUN_PORT_1 QUORUN_HTTP_PORT_1
QUORUN_MEMORY_MB QUORUN_MAX_MEMORY_MB
QUORUN_TOKENFILE QUORUN_TOKEN_FILE
QUORUN_HTTP QUORUN_HTTP_PORT_1
END
printf 'QUORUN_SLOTS=2\nexport QUORUN_TOKEN_FILE=x\nQUORUN_HTTP_PORT_3: 1\nOTHER=QUORUN_X=1\n#QUORUN_Y=1\n' > .env
QUORUN_URL=http://localhost check_names
say "deploy.sh reads settings as compose does"
