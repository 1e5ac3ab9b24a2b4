#!/usr/bin/env bash
# The steps of a release. .github/workflows/release.yaml runs them for a tag.
set -euo pipefail

usage() {
    cat << 'END'
Usage: deploy/release.sh STEP [ARGUMENT]...

Before the tag:
  set-version VERSION   write this version into all manifests, names of images and pages
  figures               check that every figure was measured on this version (tests/figures/run measure); a tag needs it too

On Linux of each architecture:
  version [TAG]         check that the tag, the program, the images, the chart and the clients have one version
  program               build target/portable/quorun for glibc 2.34, in a container; its warden goes beside it, for the tests
  images [PROGRAM]      build the images node, base, sandbox and native
  jobs                  start three nodes from these images, and run a job in every standard language, and a session;
                        then the same jobs in a container of the image native
  packages [PROGRAM]    write the archive and the Debian package to target/assets
  push                  push the images as VERSION-ARCHITECTURE

On macOS and Windows:
  client                build the command line, and write its archive to target/assets

Once, with the files of all hosts in target/assets:
  chart                 write the Helm chart
  clients [DIRECTORY]      write the packages for Python and npm, there or to this directory
  installer             write install.sh
  manifests [ARCH]...   push VERSION as a list of these images (default: amd64 arm64), and write their digests to release.txt
  checksums             write SHA256SUMS
  notes                 print this version's section of the changelog

QUORUN_REGISTRY is the HOST/PATH of the images, for push, manifests and chart. QUORUN_RELEASES is the address of the
releases, which program, client and installer remember, and from which notes derives its links.
END
}

CALLER=$PWD
cd "$(dirname "${BASH_SOURCE[0]}")/.."
. deploy/lib/common.sh
. deploy/lib/archive.sh
. deploy/lib/progress.sh
. deploy/lib/engine.sh
. deploy/lib/sources.sh
. deploy/lib/debian.sh
. deploy/lib/images.sh
. deploy/lib/program.sh
. deploy/lib/version.sh

readonly PORTABLE_IMAGE=${RUST_IMAGE%%-*}-bookworm PORTABLE_GLIBC=2.34
readonly PORTABLE=$PWD/target/portable/quorun DIST=target/assets
INSTALL=0
FORCE=0

registry() {
    [[ ${QUORUN_REGISTRY-} ]] || die "set QUORUN_REGISTRY to the HOST/PATH of the images"
    # the name of a repository may have capitals, and that of an image may not
    tr '[:upper:]' '[:lower:]' <<< "${QUORUN_REGISTRY%/}"
}

releases() {
    [[ ${QUORUN_RELEASES-} == http?(s)://+([a-zA-Z0-9._:/-]) ]] || die "set QUORUN_RELEASES to the address of the releases"
    echo "${QUORUN_RELEASES%/}"
}

# A release builds all of its images.
is_published() { false; }
pull_released() { false; }

# Copies the program to $WORK/quorun, without its debugging information.
take_program() { # [PROGRAM]
    (cd "$CALLER" && strip --strip-debug -o "$WORK/quorun" "${1:-$PORTABLE}")
    [[ "$("$WORK/quorun" --version | cut -d ' ' -f 2)" == "$VERSION" ]] || die "the program does not have the version $VERSION"
}

release_version() { # [TAG]
    [[ ${1-v$VERSION} == "v$VERSION" ]] || die "the tag is \"$1\", but Cargo.toml asks for v$VERSION"
    for_version_places reject_other_versions
}

release_set_version() { # VERSION
    [[ $* =~ ^$VERSION_PATTERN$ && .$* != *.0[0-9]* ]] \
        || misuse "set-version needs one version such as $VERSION, without a prefix, a suffix or leading zeros"
    for_version_places replace_version "$1"
    cargo update --quiet --workspace
    say "the version is $1; CHANGELOG.md needs a section for it"
}

# Not a part of `version`, which must pass between set-version and the measurement.
release_figures() { tests/figures/run check-release; }

release_program() {
    local glibc
    require_engine
    build_in_container "$PORTABLE_IMAGE" dist "$WORK/quorun" --build-arg FEATURES=jemalloc --build-arg "QUORUN_RELEASES=${QUORUN_RELEASES-}"
    glibc=$(needed_glibc "$WORK/quorun")
    at_most "$glibc" "$PORTABLE_GLIBC" || die "the program needs glibc $glibc"
    install -D "$WORK/quorun" "$PORTABLE"
    copy_out "$BUILD_IMAGE" /quorun-warden "$PORTABLE-warden"
}

release_packages() { # [PROGRAM]
    local name
    name=quorun-$VERSION-linux-$(dpkg --print-architecture)
    take_program "$@"
    deploy/debian/build.sh "$WORK/quorun" "$DIST"
    lay_out_archive "$WORK/quorun" "$WORK/$name"
    tar -C "$WORK" --sort=name --owner=0 --group=0 -czf "$DIST/$name.tar.gz" "$name"
    echo "$DIST/$name.tar.gz"
}

release_images() { # [PROGRAM]
    take_program "$@"
    require_engine
    prepare_images
    [[ -z $(missing_parts) ]] || die "the image is incomplete: $(missing_parts)"
    QUORUN_NODE_IMAGE=$NODE_IMAGE prepare_node "$WORK/quorun"
    prepare_native_image "$NATIVE_IMAGE" "$NODE_IMAGE"
    add_licences "$NODE_IMAGE" "$NATIVE_IMAGE"
    tests/scripts/notices.sh "$NODE_IMAGE" "$NATIVE_IMAGE"
}

# A layer of its own, so that a first start, which builds the same images, needs neither npm nor cargo.
add_licences() { # IMAGE...
    local image
    write_licences "$WORK/licences/doc"
    chmod -R a+rX "$WORK/licences"
    printf '%s\n' 'ARG BASE' "FROM \${BASE}" 'COPY doc /usr/share/doc/quorun' > "$WORK/licences/Dockerfile"
    for image; do
        run_builder "$image" "$WORK/licences" "$image"
    done
}

release_jobs() {
    local port
    require_engine
    unset "${!QUORUN_@}"
    read -r port QUORUN_HTTP_PORT_2 QUORUN_HTTP_PORT_3 < <(free_ports 3 | xargs)
    export QUORUN_HTTP_PORT_1=$port QUORUN_HTTP_PORT_2 QUORUN_HTTP_PORT_3 COMPOSE_PROJECT_NAME=release-$$ QUORUN_CLUSTER=release-$$
    trap 'docker rm -f -v release-native-$$ || true; ./deploy.sh down --volumes; remove_work' EXIT
    compose up -d --no-build node1 node2 node3
    try_languages "$port"
    try_session "http://127.0.0.1:$port/v1/sessions"

    port=$(free_ports 1)
    docker run -d --name "release-native-$$" --cap-drop ALL -p "127.0.0.1:$port:8080" -e QUORUN_PUBLISH=127.0.0.1 "$NATIVE_IMAGE"
    try_languages "$port"
}

try_languages() { # PORT
    local language port=$1
    local request=(curl -sS --fail-with-body --retry 60 --retry-delay 1 --retry-all-errors -m 120)
    "${request[@]}" -o "$WORK/ready" "http://127.0.0.1:$port/readyz"
    while read -r language; do
        "${request[@]}" "http://127.0.0.1:$port/v1/languages/$language" | jq '{language: .name, source: .example}' \
            | curl -sS -m 120 -d @- "http://127.0.0.1:$port/v1/jobs?wait=100" > "$WORK/job"
        jq -e '.verdict == "accepted" and .stdout == "hello\n"' "$WORK/job" > /dev/null || die "$language does not work: $(cat "$WORK/job")"
        say "$language works"
    done < <(sed -n 's/^name = "\(.*\)"/\1/p' sandbox/image/languages.toml)
}

# Posts a request, and ends the script unless the response meets a condition in jq's language. Prints the response's id.
post() { # URL BODY CONDITION
    curl -sS -m 120 -d "$2" -o "$WORK/response" "$1" || die "$1 does not answer"
    jq -er "select($3).id" "$WORK/response" || die "$2, posted to $1, gave: $(cat "$WORK/response")"
}

# A fork restores the session's variables and files in another container.
try_session() { # URL
    local session fork
    session=$(post "$1" '{}' .id)
    post "$1/$session/runs?wait=100" '{"code": "x = 6"}' '.verdict == "accepted"' > /dev/null
    post "$1/$session/runs?wait=100" '{"command": "echo 7 > /etc/factor", "user": "root"}' '.verdict == "accepted"' > /dev/null
    fork=$(post "$1/$session/fork" '{}' .id)
    post "$1/$fork/runs?wait=100" '{"code": "print(x * int(open(\"/etc/factor\").read()))"}' '.stdout == "42\n"' > /dev/null
    say "a session and its fork work"
}

release_push() {
    local registry tag image name
    registry=$(registry)
    tag=$VERSION-$(docker version --format '{{.Server.Arch}}')
    for image in "$NODE_IMAGE" "$PYTHON_IMAGE" "$SANDBOX_IMAGE" "$NATIVE_IMAGE"; do
        name=${image##*/}
        name=$registry/${name%:*}:$tag
        docker tag "$image" "$name"
        docker push -q "$name"
    done
}

release_client() {
    local name system=windows program=quorun.exe
    [[ "$(uname -s)" != Darwin ]] || system=macos program=quorun
    name=quorun-$VERSION-$system-$(architecture)
    cargo build --profile dist --locked -p quorun
    mkdir -p "$DIST"
    write_licences "$WORK/$name"
    cp "target/dist/$program" CHANGELOG.md "$WORK/$name"
    "$WORK/$name/$program" --version
    (cd "$WORK" && tar -czf - "$name") > "$DIST/$name.tar.gz"
}

release_installer() {
    local releases
    releases=$(releases)
    mkdir -p "$DIST"
    sed "s|@RELEASES@|$releases|; s|@VERSION@|$VERSION|" deploy/install.sh > "$DIST/install.sh"
}

release_manifests() { # [ARCHITECTURE]...
    local registry name image digest options=()
    registry=$(registry)
    (($# > 0)) || set -- amd64 arm64
    # the engine makes the same exception
    [[ $registry != @(localhost|127.0.0.1):* ]] || options=(--insecure)
    mkdir -p "$DIST"
    echo "commit $(git rev-parse HEAD)" > "$DIST/release.txt"
    for name in node base sandbox native; do
        image=$registry/$name:$VERSION
        docker manifest create "${options[@]}" --amend "$image" "${@/#/$image-}"
        digest=$(docker manifest push "${options[@]}" --purge "$image" | tail -n 1)
        [[ $digest == sha256:* ]] || die "the registry gave no digest for $image: $digest"
        echo "$name $registry/$name@$digest" >> "$DIST/release.txt"
    done
}

release_chart() {
    local registry
    registry=$(registry)
    cp -R deploy/helm/quorun "$WORK/chart"
    cp LICENSE "$WORK/chart"
    sed -i "s|^  registry: \"\"|  registry: \"$registry\"|" "$WORK/chart/values.yaml"
    helm package --destination "$DIST" "$WORK/chart"
}

release_clients() { # [DIRECTORY]
    local directory=${1:-$PWD/$DIST}
    [[ $directory == /* ]] || directory=$CALLER/$directory
    mkdir -p "$directory" "$WORK/npm"
    python3 -m pip wheel -q --no-deps -w "$directory" clients/python
    cp -R LICENSE clients/typescript/{README.md,package.json,tsconfig.json,src} "$WORK/npm"
    cd "$WORK/npm"
    logged "$WORK/npm.log" npm install --ignore-scripts
    logged "$WORK/npm.log" npm pack
    # npm's name for the file is that of the chart
    mv "quorun-$VERSION.tgz" "$directory/quorun-npm-$VERSION.tgz"
}

release_checksums() {
    cd "$DIST"
    rm -f SHA256SUMS
    sha256sum -- * | tee "$WORK/sums"
    cp "$WORK/sums" SHA256SUMS
}

# The page of a release is outside the tree, so relative links get the address of the tag's files.
release_notes() {
    local releases section
    releases=$(releases)
    section=$(awk -v version="$VERSION" '/^## / { is_inside = $2 == version; next } is_inside' CHANGELOG.md)
    [[ $section ]] || die "CHANGELOG.md has no section \"## $VERSION\""
    sed -E "s|\]\(#|](CHANGELOG.md#|g; s|\]\(([^():]+)\)|](${releases%/releases}/blob/v$VERSION/\1)|g" <<< "$section"
}

if [[ ${1:--} == -* ]]; then
    usage
    exit
fi
declare -F "release_${1//-/_}" > /dev/null || misuse "there is no step \"$1\""
# Windows has no /var/tmp
[[ -d /var/tmp ]] || : "${TMPDIR:=/tmp}"
WORK=$(mktemp -d "${TMPDIR:-/var/tmp}/quorun-release.XXXXXX")
trap 'stop_background; remove_work' EXIT
find_proxies
"release_${1//-/_}" "${@:2}"
