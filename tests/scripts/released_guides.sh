#!/usr/bin/env bash
# Writes the guides of the last release into a directory, as a reader has them who has followed the changelog.
set -euo pipefail

if [[ $# != 1 || $1 == -h || $1 == --help ]]; then
    cat << 'END'
Usage: tests/scripts/released_guides.sh DIRECTORY
       tests/scripts/released_guides.sh --available

Takes the guides of the last release from the history of git, gives their images today's version, and applies
deploy/test/upgrade_steps.sh. With --available, it only fails if this checkout lacks that history.
END
    exit
fi
DIRECTORY=$(realpath -m -- "$1")
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
. deploy/lib/common.sh
. deploy/test/last_release.sh

has_last_release || die "$NO_LAST_RELEASE"
[[ $1 != --available ]] || exit 0

upgrade() { # GUIDE QUOTE SED_SCRIPT
    local page=$DIRECTORY/$1.md before
    if [[ -z $2 || $(tr -s '\n ' ' ' < CHANGELOG.md) != *"$2"* ]]; then
        die "CHANGELOG.md lacks this upgrade step for $1: $2"
    fi
    before=$(< "$page")
    sed -i -E "$3" "$page"
    [[ $(< "$page") != "$before" ]] || die "this upgrade step changes nothing in $1: $3"
}

mkdir -p "$DIRECTORY"
git archive "$LAST_RELEASE:docs/guides" | tar -x -C "$DIRECTORY"
sed -i -E "s#(quorun/[a-z-]+):[0-9.]*[0-9]#\1:$VERSION#g" "$DIRECTORY"/*.md
. deploy/test/upgrade_steps.sh
