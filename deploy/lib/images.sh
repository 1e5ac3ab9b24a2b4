# Provides the base image, the sandbox images, the program and the node image.

readonly SUITE=trixie
# the newest C library that a program for the base image may have been linked with
readonly BASE_GLIBC=2.41
readonly RUST_IMAGE=rust:1.95-slim-trixie
readonly PULL_SECONDS=60

prepare_base() {
    image_exists "$BASE" && return
    say "getting the image $BASE"
    if timeout "$PULL_SECONDS" docker pull -q "$BASE" > "$WORK/pull.log" 2>&1; then
        return
    fi
    say "the registry gave none ($(tail -n 1 "$WORK/pull.log")); making it from Debian's packages"
    make_base
}

make_base() {
    local how="needed to make $BASE where no registry is reached"
    if ! have debootstrap; then
        ((INSTALL)) || die "debootstrap is missing, $how; run again with --install-engine, or install debootstrap"
        apt_install debootstrap
    fi
    local keyring=/usr/share/keyrings/debian-archive-keyring.gpg
    if [[ ! -e $keyring ]]; then
        ((INSTALL)) || die "debian-archive-keyring is missing, $how; run again with --install-engine, or install it"
        apt_install debian-archive-keyring
    fi
    can_be_root || die "root is $how; run as root, or let sudo work without a password"

    # an older debootstrap does not know the suite by name; all of Debian's later ones are made alike
    local script=/usr/share/debootstrap/scripts/$SUITE
    [[ -e $script ]] || script=/usr/share/debootstrap/scripts/sid
    # the mirror that this machine's apt uses; debootstrap has a default
    local mirror security root=$WORK/base
    mirror=$(find_archive "$SUITE" Debian) || mirror=
    # the package manager's proxy holds for what is fetched here too
    if ! logged "$WORK/debootstrap.log" as_root env "${PROXIES[@]}" timeout 1200 debootstrap --variant=minbase \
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
    local archives archive
    # shellcheck disable=SC2016
    archives=$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 2> /dev/null | sort -u) || true
    for archive in $archives "${3-}"; do
        [[ $archive == http://* || $archive == https://* ]] || continue
        archive=${archive%/}
        rm -f "$WORK/InRelease"
        if download "$archive/dists/$1/InRelease" "$WORK/InRelease" \
            && grep -q "^Label: $2\$" "$WORK/InRelease" && grep -q '^Origin: Debian$' "$WORK/InRelease"; then
            printf '%s\n' "$archive"
            return
        fi
    done
    return 1
}

download() { # URL FILE
    local helper=/usr/lib/apt/apt-helper
    if [[ -x $helper ]]; then
        "$helper" -o Acquire::Retries=1 -o Acquire::http::Timeout=20 -o Acquire::https::Timeout=20 \
            download-file "$1" "$2"
    else
        wget -q -T 20 -t 2 -O "$2" "$1"
    fi > /dev/null 2>&1
}

# What a build or a bootstrap needs to get out: the usual variables, and apt's own proxy where they are not set.
PROXIES=()
find_proxies() {
    local name value
    for name in http_proxy https_proxy no_proxy HTTP_PROXY HTTPS_PROXY NO_PROXY; do
        [[ -z ${!name-} ]] || PROXIES+=("$name=${!name}")
    done
    if [[ -z ${http_proxy-}${HTTP_PROXY-} ]] && have apt-config; then
        value=$(apt-config shell p Acquire::http::Proxy 2> /dev/null | sed -n "s/^p='\(.*\)'\$/\1/p")
        [[ -z $value || $value == DIRECT ]] || PROXIES+=("http_proxy=$value")
    fi
}

# Runs a build or a pull. Shows each of its steps, and its latest line every 20 s. If it fails, shows the end of its output.
with_progress() { # LOG COMMAND...
    local line part='' latest='' shown=$SECONDS
    local step='^(\[[0-9/]+\] )?(Step|STEP) [0-9/]+ ?: RUN|^#[0-9]+ \[.*[0-9]\] RUN|: Pull complete$'
    "${@:2}" 2>&1 < /dev/null | tee "$1" | while :; do
        if IFS= read -r -t 5 line; then
            line=$part$line part=
            latest=${line:-$latest}
        else
            (($? > 128)) || break
            part+=$line line=
        fi
        if [[ $line =~ $step ]] || ((SECONDS - shown >= 20)); then
            printf '    %3d s    %.100s\n' "$SECONDS" "${latest//[[:cntrl:]]/}"
            shown=$SECONDS
        fi
    done && return
    tail -n 40 "$1" >&2
    return 1
}

# Builds an image unless one from the same inputs is there.
build_image() { # NAME CONTEXT NOTE [BASE]
    local name=$1 context=$2 note=$3 base=${4:-$BASE} inputs proxy former options=()
    inputs=$({
        docker image inspect --format '{{.Id}}' "$base"
        cd "$context"
        find . -type f -not -name languages.toml -not -name certificates.crt -print0 | LC_ALL=C sort -z | xargs -0 sha256sum
    } | sha256sum | cut -c 1-32)
    if ((! FORCE)) && [[ "$(label_of "$name")" == "$inputs" ]]; then
        say "the image $name is up to date"
        return
    fi
    say "building the image $name$note"
    ((! FORCE)) || options+=(--no-cache)
    for proxy in "${PROXIES[@]}"; do
        options+=(--build-arg "$proxy")
    done
    former=$(docker image inspect --format '{{.Id}}' "$name" 2> /dev/null) || true
    # the host's network: a proxy or a name server may be reachable from nowhere else
    with_progress "$WORK/build.log" docker build --network host --build-arg "BASE=$base" --label "quorun.inputs=$inputs" \
        "${options[@]}" -t "$name" "$context" \
        || die "the image $name could not be built; what the builder said is above"
    # the one that this replaces, unless something still runs from it
    [[ -z $former ]] || docker rmi "$former" > /dev/null 2>&1 || true
}

label_of() { docker image inspect --format '{{index .Config.Labels "quorun.inputs"}}' "$1" 2> /dev/null || true; }

# Pulls a released image and gives it a local name. Fails if it has to be built instead.
pull_released() { # NAME:TAG LOCAL_NAME
    local registry=${SETTING[QUORUN_REGISTRY]-}
    [[ $registry ]] && ((! FORCE)) || return 1
    local image=${registry%/}/$1
    say "getting the image $image"
    if ! with_progress "$WORK/pull.log" docker pull "$image" 2> /dev/null; then
        say "the registry gave none ($(tail -n 1 "$WORK/pull.log"))"
        image_exists "$image" || return 1
        say "using the copy on this machine"
    fi
    docker tag "$image" "$2"
}

# Copies the context of a sandbox image, and adds this machine's certificates. Some packages come from conda-forge, npm and PyPI,
# and a proxy on the way may have a certificate that only this machine trusts.
copy_context() { # FOLDER COPY
    local certificates=${SSL_CERT_FILE:-/etc/ssl/certs/ca-certificates.crt}
    mkdir -p "$2"
    cp -R "$1/." "$2"
    [[ ! -r $certificates ]] || cat "$certificates" > "$2/certificates.crt"
    # whatever the umask: programs in the image are not root
    chmod -R a+rX "$2"
}

prepare_sandbox() {
    prepare_base
    copy_context sandbox/image "$WORK/sandbox-image"
    build_image "$SANDBOX_IMAGE" "$WORK/sandbox-image" ", with the standard languages: this takes some minutes"
}

# Builds images of more languages, on top of the standard one.
prepare_extra() { # NAME...
    local name
    for name in "$@"; do
        copy_context "sandbox/extra/$name" "$WORK/extra/$name"
        build_image "${SANDBOX_IMAGE/:/-$name:}" "$WORK/extra/$name" ": this takes some minutes" "$SANDBOX_IMAGE"
        # what it needed only while it was built
        docker image prune -f --filter label=quorun.stage=packages > /dev/null
    done
}

find_cargo() {
    have cargo || PATH="$PATH:${CARGO_HOME:-${HOME-}/.cargo}/bin"
    have cargo
}

# Empty if the host can build a program that runs in the base image, else the reason why not.
why_not_on_host() {
    local wanted rust glibc
    if [[ "$(uname -s)" != Linux ]]; then
        echo "this is not Linux"
    elif ! find_cargo; then
        echo "cargo is missing"
    elif ! have cc; then
        echo "a C compiler (cc) is missing"
    elif ! have make; then
        echo "make is missing"
    else
        wanted=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
        rust=$(rustc --version 2> /dev/null | cut -d ' ' -f 2) || true
        glibc=$(getconf GNU_LIBC_VERSION 2> /dev/null | cut -d ' ' -f 2) || true
        if ! at_most "$wanted" "${rust:-0}"; then
            echo "Rust $wanted is needed, and rustc is ${rust:-missing}"
        elif [[ -z $glibc ]]; then
            echo "the C library is not glibc"
        elif ! at_most "$glibc" "$BASE_GLIBC"; then
            echo "glibc $glibc is newer than the $BASE_GLIBC of the image"
        fi
    fi
}

# Builds the program on this machine while the engine and the images are prepared: they mostly wait for downloads and the disk.
# A container that builds it needs the engine first.
begin_program() {
    [[ -z $(why_not_on_host) ]] || return 0
    # a job of its own, so that the end of this script ends it at once
    set -m
    CARGO_TERM_PROGRESS_WHEN=never build_program < /dev/null &
    BUILDER=$!
    set +m
}

finish_program() {
    local code=0
    if [[ -z $BUILDER ]]; then
        build_program
        return
    fi
    wait "$BUILDER" || code=$?
    BUILDER=
    ((code == 0)) || exit 1
}

# Builds the program and notes where it is.
build_program() {
    local reason options=()
    reason=$(why_not_on_host)
    if [[ -z $reason ]]; then
        find_cargo
        (($(nproc) < 4)) || options=(--config .cargo/parallel.toml)
        say "building the program with cargo"
        cargo build --release --locked -p quorun "${options[@]}" || die "cargo could not build the program"
        cargo metadata --format-version 1 --no-deps --locked \
            | sed -n 's/.*"target_directory":"\([^"]*\)".*/\1\/release\/quorun/p' > "$WORK/program"
        return
    fi
    say "building the program in a container ($reason)"
    if ! image_exists "$RUST_IMAGE"; then
        timeout 900 docker pull -q "$RUST_IMAGE" > "$WORK/pull.log" 2>&1 \
            || die "$reason, and the image $RUST_IMAGE cannot be had: install Rust (https://rustup.rs) with a C compiler and make, or give the engine a registry"
    fi
    build_in_container "$RUST_IMAGE"
    echo "$WORK/quorun" > "$WORK/program"
}

# Builds the program as $WORK/quorun.
build_in_container() { # IMAGE with Rust
    local container proxy options=()
    for proxy in "${PROXIES[@]}"; do
        options+=(--build-arg "$proxy")
    done
    docker build --network host "${options[@]}" --build-arg "RUST=$1" -f node/Dockerfile.build \
        -t "quorun/build:$VERSION" . || die "the program could not be built in a container"
    container=$(docker create "quorun/build:$VERSION")
    docker cp "$container:/quorun" "$WORK/quorun" > /dev/null
    docker rm "$container" > /dev/null
}

prepare_node() { # PROGRAM
    mkdir -p "$WORK/node"
    cp node/Dockerfile "$WORK/node/Dockerfile"
    install "$1" "$WORK/node/quorun"
    build_image "$QUORUN_NODE_IMAGE" "$WORK/node" ""
}
