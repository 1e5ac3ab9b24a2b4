# Takes program and images from a published release, if there is one of exactly this version.
#
# A release has the file release.txt, with its commit and the digests of its images, and SHA256SUMS for all its files.

# the address of the release's files, once release.txt is verified
RELEASE=
# the copy of release.txt, with which a later start needs no network
readonly RELEASE_NOTE=target/release-$VERSION.txt

# Prints where the files of this version would be: as set, as the installed program knows, or at the origin of this checkout.
release_address() {
    local origin
    if [[ $(setting QUORUN_RELEASES) ]]; then
        origin=$(setting QUORUN_RELEASES)
    elif [[ ${INSTALLED_QUORUN-} ]]; then
        origin=${INSTALLED_RELEASES-}
    elif [[ -e .git ]]; then
        origin=$(git remote get-url origin 2> /dev/null | sed -nE 's#/*(\.git/*)?$#/releases#
            s#^(https?://)([^/@]*@)?#\1#p
            s#^ssh://([^/@]*@)?([^/:]+)(:[0-9]+)?/#https://\2/#p
            s#^[^/@:]+@([^/:]+):/?#https://\1/#p') || true
    fi
    [[ -z ${origin-} ]] || echo "${origin%/}/download/v$VERSION"
}

# Downloads a file of a release to $WORK, and checks it against SHA256SUMS there.
get_verified() { # ADDRESS NAME
    download "$1/$2" "$WORK/$2" 2> /dev/null && (cd "$WORK" && grep -qxF -e "$("${SHA256[@]}" "$2")" SHA256SUMS)
}

released() { sed -n "s/^$1 //p" "$RELEASE_NOTE"; } # FIELD

# Brings RELEASE_NOTE up to date, or says why there is none.
get_release_note() { # ADDRESS
    if ! download "$1/SHA256SUMS" "$WORK/SHA256SUMS" "$PROBE_SECONDS" 2> /dev/null; then
        [[ ! -e $RELEASE_NOTE ]] || return 0
        say "no release answers at $1, so this version is built"
    elif get_verified "$1" release.txt; then
        mkdir -p target && cp "$WORK/release.txt" "$RELEASE_NOTE" && return
    else
        say "the release at $1 does not match its checksums, so this version is built"
    fi
    return 1
}

find_release() {
    local address
    address=$(release_address)
    [[ $address ]] && ((! FORCE)) && [[ -z $(setting QUORUN_REGISTRY) ]] || return 0
    if [[ -z ${INSTALLED_QUORUN-} && -e .git && $(git status --porcelain --untracked-files=no 2>&1) ]]; then
        say "this checkout has changes, so it is built"
    elif ! get_release_note "$address"; then
        return 0
    elif [[ -z ${INSTALLED_QUORUN-} && -e .git && $(git rev-parse HEAD) != "$(released commit)" ]]; then
        say "this checkout is not the release v$VERSION, so it is built; git checkout v$VERSION starts sooner"
    else
        say "taking the release at $address"
        RELEASE=$address
    fi
}

is_published() { [[ $RELEASE || $(setting QUORUN_REGISTRY) ]] && ((! FORCE)); }

# Pulls a published image and gives it a local name. The engine checks it against its digest. Fails if it has to be built instead.
pull_released() { # node|base|sandbox|native LOCAL_NAME
    is_published || return 1
    local image
    if [[ $RELEASE ]]; then
        image=$(released "$1")
        if [[ $image != +([a-zA-Z0-9])*@sha256:+([0-9a-f]) ]]; then
            say "the release has no image $1, so it is built"
            return 1
        fi
    else
        image=$(url_or "$(setting QUORUN_REGISTRY)" '')/$1:$VERSION
    fi
    if [[ -z $RELEASE ]] || ! image_exists "$image"; then
        say "getting the image ${image%@*}"
        begin "pull-$1" pull_image "$image"
        if ! await "pull-$1"; then
            if ! image_exists "$image"; then
                say "the registry gave none ($(tail -n 1 "$WORK/pull-$1.log")), so it is built"
                return 1
            fi
            say "the registry gave none, so the copy on this host is used"
        fi
    fi
    docker tag "$image" "$2"
}

# The second try keeps the layers of the first.
pull_image() { timeout --foreground 3600 docker pull "$1" || timeout --foreground 3600 docker pull "$1"; }

# Downloads the program for a system to a path.
get_released_program() { # linux|macos PATH
    local name
    name=quorun-$VERSION-$1-$(architecture)
    [[ $RELEASE ]] && get_verified "$RELEASE" "$name.tar.gz" && tar -C "$WORK" -xzf "$WORK/$name.tar.gz" "$name/quorun" \
        && place_program "$WORK/$name/quorun" "$2"
}
