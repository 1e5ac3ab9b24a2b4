# Provides the program and the image of the nodes.

# the newest C library that a program for Debian's image may have been linked with
readonly BASE_GLIBC=2.41
readonly RUST_IMAGE=rust:1.100-slim-trixie
readonly BUILD_IMAGE=quorun.invalid/build:$VERSION
RUST_VERSION=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
# One compiler takes up to 2 GiB, and the engine builds an image meanwhile. A machine with 3 GiB reports a little less.
readonly COMPILER_MIB=2800

find_cargo() {
    have cargo || PATH="$PATH:${CARGO_HOME:-${HOME-}/.cargo}/bin"
    have cargo
}

rustc_version() { rustc --version 2> /dev/null | cut -d ' ' -f 2; }

links_statically() { echo 'int main(void) { return 0; }' | cc -static -x c -o "$WORK/static" - 2> /dev/null; }

# Empty if the host can build the program, else the reason why not.
why_not_compile() {
    local rust
    if ! is_linux; then
        echo "this is not Linux"
    elif ! find_cargo; then
        echo "cargo is missing"
    elif ! have cc; then
        echo "a C compiler (cc) is missing"
    elif ! links_statically; then
        echo "cc cannot link statically; Fedora and RHEL need the package glibc-static for that"
    else
        rust=$(rustc_version) || true
        at_most "$RUST_VERSION" "${rust:-0}" || echo "Rust $RUST_VERSION is needed, and rustc is ${rust:-missing}"
    fi
}

# Empty if the host can build a program that runs in the base image, else the reason why not.
why_not_on_host() {
    local reason glibc
    reason=$(why_not_compile)
    glibc=$(getconf GNU_LIBC_VERSION 2> /dev/null | cut -d ' ' -f 2) || true
    if [[ $reason ]]; then
        echo "$reason"
    elif [[ -z $glibc ]]; then
        echo "the C library is not glibc"
    elif ! at_most "$glibc" "$BASE_GLIBC"; then
        echo "glibc $glibc is newer than the $BASE_GLIBC of the image"
    fi
}

# Prints the path at which cargo leaves the program.
program_path() {
    local directory
    directory=$(find_cargo && cargo metadata --format-version 1 --no-deps --locked 2> /dev/null \
        | sed -n 's/.*"target_directory":"\([^"]*\)".*/\1/p') || true
    echo "${directory:-$PWD/target}/release/quorun"
}

# Replaces a program, also while it runs.
place_program() { # FILE PATH
    mkdir -p "${2%/*}" && cp "$1" "$2.new" && chmod 755 "$2.new" && mv "$2.new" "$2"
}

# Refuses a host on which the kernel would kill the compiler after many minutes.
check_memory() { # MIB MACHINE REMEDY
    (($1 >= COMPILER_MIB)) || die "compiling needs 3 GiB of memory, and $2 has $1 MiB; $3, or use a published version"
}

check_host_memory() {
    check_memory "$(awk '/^(Mem|Swap)Total:/ { all += $2 } END { print int(all / 1024) }' /proc/meminfo)" "this host" "add memory or swap"
}

check_engine_memory() {
    local name bytes
    read -r bytes name <<< "$(docker info --format '{{.MemTotal}} {{.Name}}' 2> /dev/null \
        || docker info --format '{{.Host.MemTotal}} {{.Host.Hostname}}')"
    # only here is the swap known
    if is_linux && [[ $name == "$HOSTNAME" ]]; then
        check_host_memory
    else
        check_memory $((bytes >> 20)) "the engine's host" "give it more (colima start --memory 4; Docker Desktop: Settings, Resources)"
    fi
}

prepare_cargo() {
    check_host_memory
    say "building the program with cargo"
    find_cargo
    logged "$WORK/fetch.log" cargo fetch --locked --target host-tuple || die "cargo cannot get its packages; what it said is above"
}

run_cargo() {
    find_cargo
    cargo build --release --locked -p quorun || die "cargo could not build the program"
}

# Gets what the compilation downloads, so that a source that is missing shows at once.
prepare_compiler() {
    local reason
    reason=$(why_not_on_host)
    if [[ -z $reason ]]; then
        prepare_cargo
        return
    fi
    check_engine_memory
    say "building the program in a container ($reason)"
    ! image_exists "$RUST_IMAGE" || return 0
    begin rust pull_image "$RUST_IMAGE"
    await rust \
        || die "$reason, and the image $RUST_IMAGE cannot be had: install what is missing (Rust: https://rustup.rs), or give the engine a registry"
}

# Builds the program of the nodes, and writes its path to $WORK/program.
compile_program() {
    local path
    path=$(program_path)
    if [[ -z $(why_not_on_host) ]]; then
        run_cargo
    else
        is_linux || path=$WORK/quorun
        build_in_container "$RUST_IMAGE" release "$path"
    fi
    echo "$path" > "$WORK/program"
}

build_program() {
    prepare_compiler
    compile_program
}

build_in_container() { # IMAGE_WITH_RUST PROFILE PATH [OPTION]...
    local proxy options=()
    for proxy in "${PROXIES[@]}"; do
        options+=(--build-arg "$proxy")
    done
    rm -rf target/host
    write_host_files target/host
    rm target/host/host.env
    docker build --force-rm --network host "${options[@]}" --build-arg "RUST=$1" --build-arg "PROFILE=$2" "${@:4}" \
        -f node/Dockerfile --target program -t "$BUILD_IMAGE" . || die "the program could not be built in a container"
    copy_out "$BUILD_IMAGE" /quorun "$3"
}

copy_out() { # IMAGE PROGRAM PATH
    local container code=0
    container=$(docker create --pull never "$1") || return
    docker cp "$container:$2" "$WORK/copied" > /dev/null && place_program "$WORK/copied" "$3" || code=$?
    docker rm -v "$container" > /dev/null
    return "$code"
}

# Builds the last stage of node/Dockerfile around a program.
prepare_node() { # PROGRAM
    prepare_base
    mkdir -p "$WORK/node"
    sed -n '/^ARG BASE/p; /^FROM ..BASE/,$ { s/--from=program //; p; }' node/Dockerfile > "$WORK/node/Dockerfile"
    place_program "$1" "$WORK/node/quorun"
    build_image "$QUORUN_NODE_IMAGE" "$WORK/node" "$BASE"
}

# Builds node/native.Dockerfile: the standard image with the program of the nodes' image.
prepare_native_image() { # NAME NODE_IMAGE
    copy_out "$2" /usr/local/bin/quorun "$WORK/native/quorun" || die "the program could not be copied from the image $2"
    cp node/native.Dockerfile "$WORK/native/Dockerfile"
    find_mirrors
    build_image "$1" "$WORK/native" "$SANDBOX_IMAGE" --build-arg "DEBIAN_MIRROR=$DEBIAN_MIRROR"
}

# Begins to compile unless there is a program to take. The images are prepared meanwhile: they mostly wait for downloads and the disk.
begin_program() {
    [[ ${INSTALLED_QUORUN-} || $(setting QUORUN_PROGRAM) ]] || is_published || {
        prepare_compiler
        begin program compile_program
    }
}

provide_node_image() {
    local program
    program=$(setting QUORUN_PROGRAM)
    if [[ $program ]]; then
        prepare_node "$program"
    elif [[ ${INSTALLED_QUORUN-} ]]; then
        # A published program is the one in the image of its release. Any other has to be put into an image.
        if [[ $RELEASE ]] || ! is_linux; then
            ! pull_released node "$QUORUN_NODE_IMAGE" || return 0
        fi
        is_linux || die "the nodes need a program for Linux, and no release has one; run ./deploy.sh in a checkout, or set QUORUN_REGISTRY"
        prepare_node "$INSTALLED_QUORUN"
    elif pull_released node "$QUORUN_NODE_IMAGE"; then
        ! is_linux || copy_out "$QUORUN_NODE_IMAGE" /usr/local/bin/quorun "$(program_path)"
    else
        has_begun program || begin program build_program
        complete_or_exit program
        prepare_node "$(cat "$WORK/program")"
    fi
}

# On macOS, the program of the nodes is of no use as the command line.
provide_client() {
    ! is_linux && [[ -z ${INSTALLED_QUORUN-} ]] || return 0
    get_released_program macos "$(program_path)" || say "for the command line on this host, run: cargo build --release -p quorun"
}
