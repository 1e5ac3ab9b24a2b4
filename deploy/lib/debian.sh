# Provides Debian's image, on which all others stand.

readonly SUITE=trixie
readonly PULL_SECONDS=60

prepare_base() {
    image_exists "$BASE" && return
    say "getting the image $BASE"
    if timeout --foreground "$PULL_SECONDS" docker pull -q "$BASE" > "$WORK/pull.log" 2>&1; then
        return
    fi
    say "the registry gave none ($(tail -n 1 "$WORK/pull.log")); making it from Debian's packages, in a minute or two"
    make_base
}

make_base() {
    local how="needed to make $BASE where no registry is reached"
    have debootstrap || have apt-get || die "$BASE cannot be pulled; give the engine a registry or a mirror of one"
    if ! have debootstrap; then
        ((INSTALL)) || die "debootstrap is missing, $how; $(install_remedy images), or install debootstrap"
        apt_install debootstrap
    fi
    local keyring=/usr/share/keyrings/debian-archive-keyring.gpg
    if [[ ! -e $keyring ]]; then
        ((INSTALL)) || die "debian-archive-keyring is missing, $how; $(install_remedy images), or install it"
        apt_install debian-archive-keyring
    fi
    can_be_root || die "root is $how; run as root, or as a user who may use sudo"

    # an older debootstrap does not know the suite by name; all of Debian's later ones are made alike
    local script=/usr/share/debootstrap/scripts/$SUITE
    [[ -e $script ]] || script=/usr/share/debootstrap/scripts/sid
    # the mirror that this host's apt uses; debootstrap has a default
    local mirror security root=$WORK/base
    mirror=$(find_archive "$SUITE" Debian) || mirror=
    # the package manager's proxy holds for what is fetched here too
    if ! logged "$WORK/debootstrap.log" as_root env "${PROXIES[@]}" timeout --foreground 1200 debootstrap --variant=minbase \
        --include=ca-certificates --keyring="$keyring" "$SUITE" "$root" "$mirror" "$script"; then
        die "debootstrap failed; what it said is above"
    fi

    mirror=$(awk '$1 == "deb" { print $2; exit }' "$root/etc/apt/sources.list")
    {
        echo "deb $mirror $SUITE main"
        if find_archive "$SUITE-updates" Debian "$mirror" > /dev/null; then
            echo "deb $mirror $SUITE-updates main"
        fi
        if security=$(find_archive "$SUITE-security" Debian-Security "${mirror%/*}/debian-security"); then
            echo "deb $security $SUITE-security main"
        fi
    } > "$WORK/sources.list"
    as_root cp "$WORK/sources.list" "$root/etc/apt/sources.list"
    # a mirror that stands still is as much out of date inside the image as outside
    apt-config dump 2> /dev/null | grep -E '^Acquire::Check-(Valid-Until|Date) ' > "$WORK/apt.conf" || true
    as_root cp "$WORK/apt.conf" "$root/etc/apt/apt.conf.d/90host"
    as_root find "$root"/usr/share/{man,info,locale,lintian} "$root"/var/{cache/apt/archives,lib/apt/lists} \
        "$root"/var/log -not -type d -delete
    as_root find "$root/usr/share/doc" -not -type d -not -name copyright -delete
    as_root tar -C "$root" --numeric-owner --one-file-system -c . \
        | docker import --change 'CMD ["bash"]' - "$BASE" > /dev/null \
        || die "the engine did not take the image $BASE"
    as_root rm -rf --one-file-system "$root"
}

# Prints the first archive that has the suite under Debian's own name: those that apt uses, then the given one.
find_archive() { # SUITE LABEL [FALLBACK]
    local archives archive file
    file=$(mktemp "$WORK/InRelease.XXXXXX")
    # shellcheck disable=SC2016
    archives=$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 2> /dev/null | sort -u) || true
    for archive in $archives "${3-}"; do
        [[ $archive == http://* || $archive == https://* ]] || continue
        archive=${archive%/}
        rm -f "$file"
        if apt_download "$archive/dists/$1/InRelease" "$file" \
            && grep -q "^Label: $2\$" "$file" && grep -q '^Origin: Debian$' "$file"; then
            printf '%s\n' "$archive"
            return
        fi
    done
    return 1
}

apt_download() { # URL FILE
    local helper=/usr/lib/apt/apt-helper
    if [[ -x $helper ]]; then
        "$helper" -o Acquire::Retries=1 -o Acquire::http::Timeout=20 -o Acquire::https::Timeout=20 \
            download-file "$1" "$2"
    else
        wget -q -T 20 -t 2 -O "$2" "$1"
    fi > /dev/null 2>&1
}
