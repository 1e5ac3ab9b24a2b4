#!/usr/bin/env bash
# Checks that artefacts have the notices of what their program contains: notices.sh (ARCHIVE.tar.gz | DIRECTORY | PACKAGE.deb | IMAGE)...
set -euo pipefail
export LC_ALL=C
WORK=$(mktemp -d)
trap 'rm -rf "$WORK"' EXIT

die() {
    printf 'notices.sh: %s\n' "$*" >&2
    exit 1
}

# Writes the program and the text of all licences to $WORK.
unpack() { # ARTEFACT
    local directory
    directory=$(mktemp -d "$WORK/XXXXXX")
    if [[ -d $1 ]]; then
        cat "$1"/{LICENSE,THIRD-PARTY-NOTICES.txt} > "$WORK/notices"
        find "$1" -maxdepth 1 \( -name quorun -o -name quorun.exe \) -exec cat {} + > "$WORK/program"
    elif [[ $1 == *.tar.gz ]]; then
        tar -C "$directory" --strip-components 1 -xzf "$1"
        unpack "$directory"
    elif [[ $1 == *.deb ]]; then
        dpkg-deb --extract "$1" "$directory"
        cp "$directory/usr/share/doc/quorun/copyright" "$WORK/notices"
        cp "$directory/usr/bin/quorun" "$WORK/program"
    else
        local print=(docker run --rm --pull never --network none --entrypoint cat "$1")
        "${print[@]}" /usr/share/doc/quorun/{LICENSE,THIRD-PARTY-NOTICES.txt} > "$WORK/notices"
        "${print[@]}" /usr/local/bin/quorun > "$WORK/program"
    fi
}

expect() { # ARTEFACT PATTERN...
    local pattern
    for pattern in "${@:2}"; do
        grep -q -- "$pattern" "$WORK/notices" || die "the notices of $1 lack \"$pattern\""
    done
}

# Prints a pattern for each crate that has left the path of a source file in the program. The lock file plays no part in this.
linked_crates() {
    tr '\\\0' '/\n' < "$WORK/program" | grep -aoE 'registry/src/[^/]+/[[:alnum:]_.+-]+/' | cut -d / -f 4 | sort -u \
        | sed -E 's/-([0-9]+\.[0-9]+\.[0-9].*)/ \1 (/; s/^/^/'
}

(($# > 0)) || die "name an artefact"
for artefact; do
    unpack "$artefact"
    linked_crates > "$WORK/crates" || die "the program of $artefact names no crate"
    mapfile -t crates < "$WORK/crates"
    expect "$artefact" "${crates[@]}" 'Copyright.*Tokio Contributors' "^Rust's standard library" 'Unicode, Inc'

    # Only the program for Linux has the node. The three people hold the copyrights of jemalloc, Preact and CodeMirror.
    if [[ $(head -c 4 "$WORK/program" | tr -cd '[:upper:]') == ELF ]]; then
        expect "$artefact" 'Jason Evans' 'Jason Miller' 'Marijn Haverbeke' 'The xterm.js authors' 'SmartBear Software' \
            '^@lezer/lr ' '^GNU C Library' 'GNU LESSER GENERAL PUBLIC LICENSE'
    fi
    echo "$artefact has its notices, with those of all ${#crates[@]} crates that its program names"
done
