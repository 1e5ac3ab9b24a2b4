#!/usr/bin/env bash
# The steps of a release. .github/workflows/release.yaml runs them for a tag.
set -euo pipefail

usage() {
    cat << 'END'
Usage: deploy/release.sh STEP [ARGUMENT]...

On a machine of each architecture:
  version TAG           check that the tag, the program, the images, the chart and the clients have one version
  program               build target/portable/quorun for glibc 2.31, in a container
  packages [PROGRAM]    write the archive and the Debian package to target/dist
  images [PROGRAM]      build the images node and sandbox, and push them as VERSION-ARCHITECTURE

Once, with the files of all machines in target/dist:
  manifests [ARCH]...   push VERSION as a list of these images (default: amd64 arm64)
  chart                 write the Helm chart to target/dist
  clients [FOLDER]      write the packages for Python and npm to this folder or to target/dist
  checksums             write target/dist/SHA256SUMS

QUORUN_REGISTRY is the HOST/PATH of the images. images, manifests and chart need it.
END
}

CALLER=$PWD
cd "$(dirname "${BASH_SOURCE[0]}")/.."
. deploy/lib/common.sh
. deploy/lib/archive.sh
. deploy/lib/engine.sh
. deploy/lib/images.sh

readonly PORTABLE_IMAGE=${RUST_IMAGE%%-*}-bullseye PORTABLE_GLIBC=2.31
readonly PORTABLE=$PWD/target/portable/quorun DIST=target/dist
INSTALL=0
FORCE=0

registry() {
    [[ ${QUORUN_REGISTRY-} ]] || die "set QUORUN_REGISTRY to the HOST/PATH of the images"
    echo "${QUORUN_REGISTRY%/}"
}

# Copies the program to $WORK/quorun, without its debugging information.
take_program() { # [PROGRAM]
    (cd "$CALLER" && strip --strip-debug -o "$WORK/quorun" "${1:-$PORTABLE}")
    [[ "$("$WORK/quorun" --version | cut -d ' ' -f 2)" == "$VERSION" ]] || die "the program does not have the version $VERSION"
}

release_version() { # TAG
    [[ ${1-} == "v$VERSION" ]] || die "the tag is \"${1-}\", but Cargo.toml asks for v$VERSION"
    [[ $SANDBOX_IMAGE == *":$VERSION" ]] || die "the sandbox image is $SANDBOX_IMAGE, but the version $VERSION"
    [[ "$(grep -cxF -e "version: $VERSION" -e "appVersion: $VERSION" deploy/helm/quorun/Chart.yaml)" == 2 ]] \
        || die "version and appVersion of the chart should be $VERSION"
    local manifest
    for manifest in clients/python/pyproject.toml clients/typescript/package.json package.json; do
        grep -qxF -e "version = \"$VERSION\"" -e "  \"version\": \"$VERSION\"," "$manifest" || die "the version in $manifest should be $VERSION"
    done
}

release_program() {
    local glibc
    require_engine
    build_in_container "$PORTABLE_IMAGE"
    glibc=$(needed_glibc "$WORK/quorun")
    at_most "$glibc" "$PORTABLE_GLIBC" || die "the program needs glibc $glibc"
    install -D "$WORK/quorun" "$PORTABLE"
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
    local registry tag
    registry=$(registry)
    take_program "$@"
    require_engine
    tag=$VERSION-$(docker version --format '{{.Server.Arch}}')
    # an attestation would make each image a list, and lists cannot be nested
    export BUILDX_NO_DEFAULT_ATTESTATIONS=1
    prepare_sandbox
    QUORUN_NODE_IMAGE=$registry/node:$tag prepare_node "$WORK/quorun"
    docker run --rm --network none "$registry/node:$tag" --version
    docker tag "$SANDBOX_IMAGE" "$registry/sandbox:$tag"
    docker push -q "$registry/node:$tag"
    docker push -q "$registry/sandbox:$tag"
}

release_manifests() { # [ARCHITECTURE]...
    local registry image options=()
    registry=$(registry)
    (($# > 0)) || set -- amd64 arm64
    # the engine makes the same exception
    [[ $registry != @(localhost|127.0.0.1):* ]] || options=(--insecure)
    for image in "$registry"/{sandbox,node}:"$VERSION"; do
        docker manifest create "${options[@]}" --amend "$image" "${@/#/$image-}"
        docker manifest push "${options[@]}" --purge "$image"
    done
}

release_chart() {
    local registry
    registry=$(registry)
    cp -R deploy/helm/quorun "$WORK/chart"
    sed -i "s|^  registry: \"\"|  registry: \"$registry\"|" "$WORK/chart/values.yaml"
    helm package --destination "$DIST" "$WORK/chart"
}

release_clients() { # [FOLDER]
    local folder=${1:-$PWD/$DIST}
    [[ $folder == /* ]] || folder=$CALLER/$folder
    mkdir -p "$folder" "$WORK/npm"
    python3 -m pip wheel -q --no-deps -w "$folder" clients/python
    cp -R LICENSE clients/typescript/{README.md,package.json,tsconfig.json,src} "$WORK/npm"
    cd "$WORK/npm"
    logged "$WORK/npm.log" npm install --ignore-scripts
    logged "$WORK/npm.log" npm pack
    # npm's name for the file is that of the chart
    mv "quorun-$VERSION.tgz" "$folder/quorun-npm-$VERSION.tgz"
}

release_checksums() {
    cd "$DIST"
    sha256sum quorun[-_]* | tee SHA256SUMS
}

if [[ ${1:--} == -* ]]; then
    usage
    exit
fi
declare -F "release_$1" > /dev/null || misuse "there is no step \"$1\""
WORK=$(mktemp -d "${TMPDIR:-/var/tmp}/quorun-release.XXXXXX")
trap 'rm -rf --one-file-system "$WORK"' EXIT
find_proxies
"release_$1" "${@:2}"
