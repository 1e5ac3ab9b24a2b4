# The archive of a release, for distributions without Debian's packages.

# Writes Quorun's licence, and the notices of third parties for this host's program.
write_licences() { # DIRECTORY
    local python=python3
    # Python for Windows has only this name
    [[ ${OS-} != Windows_NT ]] || python=python
    mkdir -p "$1"
    cp LICENSE "$1"
    "$python" deploy/notices.py > "$1/THIRD-PARTY-NOTICES.txt"
}

# Writes the content of the archive to a new directory.
lay_out_archive() { # PROGRAM DIRECTORY
    install -D "$1" "$2/quorun"
    write_licences "$2"
    cp CHANGELOG.md deploy/debian/{install.sh,quorun.service,quorun.default} "$2"
    cp -R sandbox/image "$2/sandbox"
}
