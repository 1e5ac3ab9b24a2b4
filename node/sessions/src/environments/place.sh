# shellcheck shell=sh
# Creates a folder, or copies the files of a build as the step `copy` does. It begins in the root folder.
# Arguments: STAGE DESTINATION OWNER MODE [SOURCE]. STAGE has the folder `files`, the tar `archive`, or both.
set -eu
stage=${PWD%/}$1 to=${PWD%/}$2 owner=$3 mode=$4
shift 4

fail() {
    echo "$1" >&2
    exit 1
}

make_folder() {
    [ ! -d "$1" ] || return 0
    make_folder "$(dirname "$1")"
    mkdir "$1"
    [ -z "$owner" ] || chown "$owner" "$1"
}

# Copies what is in a folder. Folders that exist keep their owners and modes, and links to folders stay.
merge() {
    for entry in "$1"/[!.]* "$1"/.[!.]* "$1"/..?*; do
        if [ -d "$entry" ] && [ ! -L "$entry" ] && [ -d "$2/${entry##*/}" ]; then
            merge "$entry" "$2/${entry##*/}"
        elif [ -e "$entry" ] || [ -L "$entry" ]; then
            cp -af "$entry" "$2/"
        fi
    done
}

case $owner in
    '' | *:*) ;;
    *) owner=$owner:$(id -g "$owner" 2> /dev/null || echo "$owner") ;;
esac
if [ $# = 0 ]; then
    make_folder "$to"
    exit
fi

mkdir -p "$stage/all"
cd "$stage/all"
[ ! -f ../archive ] || tar -xpof ../archive
if [ -d ../files ]; then
    # A link of the archive must not lead them elsewhere.
    (cd ../files && find .) | while IFS= read -r path; do [ ! -L "$path" ] || rm "$path"; done
    cp -Rf ../files/. .
fi
top=$(pwd -P)

# Wildcards apply, but spaces do not split. Bash also knows `**`, and finds hidden files.
IFS=
# shellcheck disable=SC3044
shopt -s dotglob globstar 2> /dev/null || :
# shellcheck disable=SC2068
set -- $@
for source; do
    [ -e "$source" ] || [ -L "$source" ] || fail "the files of the build have no ${source#./}"
    case $(cd "${source%/*}" && pwd -P)/ in
        "$top"/*) ;;
        *) fail "${source#./} is behind a link that leaves the files of the build" ;;
    esac
    [ -z "$owner" ] || chown -hR "$owner" "$source"
    [ -z "$mode" ] || [ -L "$source" ] || chmod -R "$mode" "$source"
    if [ -d "$source" ]; then
        make_folder "$to"
        merge "$source" "$to"
    elif [ $# -gt 1 ] || [ "$to" != "${to%/}" ]; then
        make_folder "$to"
        cp -af "$source" "$to/"
    else
        make_folder "$(dirname "$to")"
        cp -af "$source" "$to"
    fi
done
chmod -R u+rwX "$stage"
rm -rf "$stage"
