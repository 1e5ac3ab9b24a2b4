# Provides the images in which programs run.

# Prints a hash of everything that an image is made of.
inputs_of() { # CONTEXT BASE
    {
        docker image inspect --format '{{.Id}}' "$2" 2> /dev/null || true
        cd "$1"
        find . -type f -not -name languages.toml -not -name 'host.*' -print0 | LC_ALL=C sort -z | xargs -0 "${SHA256[@]}"
    } | "${SHA256[@]}" | cut -c 1-32
}

is_up_to_date() { # NAME CONTEXT BASE
    ((! FORCE)) && [[ "$(docker image inspect --format '{{index .Config.Labels "quorun.inputs"}}' "$1" 2> /dev/null)" == "$(inputs_of "$2" "$3")" ]]
}

# Builds an image unless one from the same inputs is there.
build_image() { # NAME CONTEXT BASE [OPTION]...
    if is_up_to_date "$@"; then
        say "the image $1 is up to date"
    else
        say "building the image $1"
        run_builder "$@"
    fi
}

run_builder() { # NAME CONTEXT BASE [OPTION]...
    local name=$1 context=$2 base=$3 job=build-${1//[\/:]/-} proxy former options=("${@:4}")
    if [[ $context == sandbox/* ]]; then
        context=$WORK/$job
        cp -R "$2" "$context"
        write_host_files "$context"
        # whatever the umask: programs in the image are not root
        chmod -R a+rX "$context"
        [[ -z $DEBIAN_MIRROR ]] || options+=(--build-arg "DEBIAN_MIRROR=$DEBIAN_MIRROR")
    fi
    ((! FORCE)) || options+=(--no-cache)
    for proxy in "${PROXIES[@]}"; do
        options+=(--build-arg "$proxy")
    done
    former=$(docker image inspect --format '{{.Id}}' "$name" 2> /dev/null) || true
    # The containerd store shows a name before it has unpacked the image, and unpacks it once more for each container that is created
    # meanwhile. So the image gets the name that nodes wait for only at the end.
    local unfinished=quorun.invalid/unfinished:${job:0:128}
    # An attestation would give each build a new id, and make the image a list, which the lists of a release cannot contain.
    # The host's network: a proxy or a name server may be reachable from nowhere else.
    begin "$job" env BUILDX_NO_DEFAULT_ATTESTATIONS=1 docker build --force-rm --network host --build-arg "BASE=$base" \
        --label "quorun.inputs=$(inputs_of "$context" "$base")" "${options[@]}" -t "$unfinished" "$context"
    if ! await "$job"; then
        tail -n 40 "$WORK/$job.log" >&2
        die "the image $name could not be built; what the builder said is above"
    fi
    docker tag "$unfinished" "$name"
    docker rmi "$unfinished" > /dev/null
    [[ $name != "$SANDBOX_IMAGE" ]] || tag_for_compose
    # The build that this replaces goes, unless something runs from it or it has another name, as those have that sessions need.
    if [[ $former && "$(docker image inspect --format '{{len .RepoTags}}' "$former" 2> /dev/null)" == 0 ]]; then
        docker rmi "$former" > /dev/null 2>&1 || true
    fi
}

# With this second name, a later `docker compose up` does not build the image again.
tag_for_compose() { docker tag "$SANDBOX_IMAGE" "${SANDBOX_IMAGE/quorun/quorun.invalid}"; }

# Checks the sources if the standard image will be built.
probe_if_building() { is_published || is_up_to_date "$SANDBOX_IMAGE" sandbox/image "$BASE" || probe_sources; }

prepare_python_image() {
    ! pull_released base "$PYTHON_IMAGE" || return 0
    prepare_base
    build_image "$PYTHON_IMAGE" sandbox/image "$BASE" --target base
}

prepare_sandbox() {
    if pull_released sandbox "$SANDBOX_IMAGE"; then
        tag_for_compose
        return
    fi
    prepare_base
    local builder=build_image
    if is_up_to_date "$SANDBOX_IMAGE" sandbox/image "$BASE" && can_complete_sandbox; then
        say "adding the missing parts to the image $SANDBOX_IMAGE"
        builder=run_builder
    fi
    "$builder" "$SANDBOX_IMAGE" sandbox/image "$BASE" --build-arg "ATTEMPT=$(date +%s)" \
        --build-arg "TESTLIB=$(source_of TESTLIB)" --build-arg "AC_LIBRARY=$(source_of AC_LIBRARY)"
}

prepare_images() {
    probe_if_building
    prepare_python_image
    prepare_sandbox
}

# Prints the address of an optional part: that of the variable with this name, or the recipe's.
source_of() { echo "${!1:-$(sed -n "s/^ARG $1=//p" sandbox/image/Dockerfile)}"; } # TESTLIB|AC_LIBRARY

missing_parts() {
    docker run --rm --pull never --network none "$SANDBOX_IMAGE" cat /usr/local/lib/quorun/missing 2> /dev/null || true
}

# Succeeds if the image lacks a part whose source answers now.
can_complete_sandbox() {
    local missing
    missing=$(missing_parts)
    [[ $missing == *gods:* ]] && answers "${DEBIAN_MIRROR:-$DEBIAN_ARCHIVE}/dists/forky/InRelease" && return
    { [[ $missing == *testlib.h:* ]] && answers "$(source_of TESTLIB)"; } || { [[ $missing == *ac-library:* ]] && answers "$(source_of AC_LIBRARY)"; }
} 2> /dev/null

name_missing_parts() {
    local line
    missing_parts | while IFS= read -r line; do
        say "the image lacks ${line%%:*} (${line#*: }). Programs that include it must bring it; the next start tries again"
    done
}

# Tells the nodes of this engine that the standard image is on its way, by a container with that label. The container reads a pipe
# from this script, so it ends with the script, however that ends.
announce_sandbox() {
    [[ -z ${ANNOUNCED-} ]] && ! image_exists "$SANDBOX_IMAGE" || return 0
    ANNOUNCED=1
    exec 8> >(exec docker run -i --rm --pull never --network none --label "quorun.coming=$SANDBOX_IMAGE" "$PYTHON_IMAGE" cat > /dev/null 2>&1)
}

# Builds images of more languages, on top of the standard one. One that fails does not stop the others.
prepare_extra() { # NAME...
    local name failed=
    for name in "$@"; do
        if [[ $name == julia && "$(docker version --format '{{.Server.Arch}}')" != amd64 ]]; then
            say "leaving out julia, which conda-forge has only for x86-64"
            continue
        fi
        begin "extra-$name" build_image "${SANDBOX_IMAGE/:/-$name:}" "sandbox/extra/$name" "$SANDBOX_IMAGE"
        if ! await "extra-$name"; then
            tail -n 40 "$WORK/extra-$name.log" >&2
            failed="$failed $name"
        fi
        # what it needed only while it was built
        docker image prune -f --filter label=quorun.stage=packages > /dev/null
    done
    [[ -z $failed ]] || die "these extra images could not be built:$failed"
}
