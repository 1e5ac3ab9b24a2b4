#!/usr/bin/env bash
# Prints a paragraph of the release's notes for each command line of macOS and Windows that target/assets lacks.
# An archive with incomplete notices must not be published, so it is removed, and counts as missing.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
. deploy/lib/common.sh

for system in macos-arm64 macos-amd64 windows-amd64; do
    archive=target/assets/quorun-$VERSION-$system.tar.gz
    if [[ ! -e $archive ]]; then
        reason="its build failed"
    elif ! tests/scripts/notices.sh "$archive" >&2; then
        reason="its third-party notices are incomplete"
        rm "$archive"
    else
        continue
    fi

    echo "::warning::the release has no command line for $system, because $reason" >&2
    printf '**This release has no command line for %s,** because %s.\n\n' "$system" "$reason"
done
