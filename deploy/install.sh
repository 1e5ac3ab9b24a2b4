#!/bin/sh
# Installs the program `quorun` of a release for this user, after checking it against the release's checksums.
# QUORUN_INSTALL_DIR names another directory than ~/.local/bin, or for root /usr/local/bin.
set -eu

# deploy/release.sh fills these in.
releases=@RELEASES@
version=@VERSION@

download() { # NAME
    if command -v curl > /dev/null; then
        curl -fsSL --retry 3 --connect-timeout 10 -m 1800 -o "$1" "$releases/download/v$version/$1"
    else
        wget -q -t 3 -T 30 -O "$1" "$releases/download/v$version/$1"
    fi
}

checksum() { # FILE
    if command -v sha256sum > /dev/null; then
        sha256sum "$1"
    else
        shasum -a 256 "$1"
    fi
}

build() { # REASON
    if ! command -v cargo > /dev/null; then
        echo "quorun: $1. To build it instead, install Rust (https://rustup.rs) and run this again" >&2
        exit 1
    fi
    echo "quorun: $1, so it is built from source, which takes some minutes"
    cargo install --locked --git "${releases%/releases}" --tag "v$version" --root built quorun < /dev/null
    program=built/bin/quorun
}

main() {
    [ "$(id -u)" = 0 ] && directory=/usr/local/bin || directory=$HOME/.local/bin
    mkdir -p "${QUORUN_INSTALL_DIR:-$directory}"
    directory=$(cd "${QUORUN_INSTALL_DIR:-$directory}" && pwd)
    work=$(mktemp -d "$directory/.quorun.XXXXXX")
    trap 'rm -rf "$work"' EXIT
    trap 'exit 130' INT TERM
    cd "$work"
    name=quorun-$version-$(uname -sm | sed 's/Linux /linux-/; s/Darwin /macos-/; s/x86_64/amd64/; s/aarch64/arm64/')
    program=$name/quorun
    if ! download SHA256SUMS; then
        build "the checksums of this release could not be downloaded"
    elif ! grep -qF "  $name.tar.gz" SHA256SUMS; then
        build "this release has no $name.tar.gz"
    elif ! download "$name.tar.gz"; then
        build "$name.tar.gz could not be downloaded"
    elif ! grep -qxF -e "$(checksum "$name.tar.gz")" SHA256SUMS; then
        build "$name.tar.gz does not match its checksum"
    elif ! tar -xzf "$name.tar.gz" "$program" || ! "./$program" --version > /dev/null; then
        build "the program in $name.tar.gz does not run on this host"
    fi
    mv "$program" "$directory/quorun"
    case :$PATH: in
        *":$directory:"*) echo "Installed $directory/quorun. Start a cluster with: quorun up" ;;
        *) echo "Installed $directory/quorun, which is not in your PATH. Start a cluster with: $directory/quorun up" ;;
    esac
}

# last, so that a download that was cut off does nothing
main
