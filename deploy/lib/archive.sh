# The archive of a release, for distributions without Debian's packages.

# Writes the content of the archive to a new folder.
lay_out_archive() { # PROGRAM FOLDER
    install -D "$1" "$2/quorun"
    cp LICENSE CHANGELOG.md deploy/debian/{install.sh,quorun.service,quorun.default} "$2"
    cp -R sandbox/image "$2/sandbox"
}
