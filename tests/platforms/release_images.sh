#!/usr/bin/env bash
# Checks the steps of a release that depend on the engine, with tiny images of a version of their own: build, push, manifests and
# pull. It leaves these images, so run it as: tests/platforms/with_engine.sh tests/platforms/release_images.sh
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
unset "${!QUORUN_@}"
clone=$(mktemp -d)
trap 'rm -rf "$clone"' EXIT
cp -R --parents Cargo.toml deploy.sh deploy/{lib,release.sh} sandbox/image/languages.toml tests/platforms/images.sh "$clone"
cd "$clone"
sed -i -E 's/^version = ".*"/version = "0.0.0"/; s/^(image = ".*):.*"/\1:0.0.0"/' Cargo.toml sandbox/image/languages.toml
git init -q
git -c user.name=test -c user.email=test@quorun.invalid -c commit.gpgsign=false commit -q --allow-empty -m test
. tests/platforms/images.sh
. deploy/lib/program.sh
. deploy/lib/published.sh
WORK=$clone
trap 'stop_background; remove_work' EXIT
have docker-registry || die "docker-registry is missing; run this with tests/platforms/with_engine.sh"
require_builder

# Builds an image whose only file has this content.
build() { # NAME CONTENT [OPTION]...
    mkdir -p context
    printf '%s\n' 'FROM scratch' 'COPY content /' 'CMD ["none"]' > context/Dockerfile
    echo "$2" > context/content
    run_builder "$1" context scratch "${@:3}"
}

expect_content() { # NAME CONTENT
    copy_out "$1" /content "$WORK/content" || die "the image $1 is gone"
    [[ "$(cat content)" == "$2" ]] || die "$1 should have \"$2\", and has \"$(cat content)\""
}

address=127.0.0.1:$(free_ports 1)
export QUORUN_REGISTRY=$address/team/quorun no_proxy=127.0.0.1
echo "{version: 0.1, storage: {filesystem: {rootdirectory: $WORK/registry}}, http: {addr: '$address'}}" > registry.yml
begin registry docker-registry serve registry.yml

# Nodes keep the build that a session needs by giving it a name.
build "$NODE_IMAGE" former
docker tag "$NODE_IMAGE" quorun.invalid/former
build "$NODE_IMAGE" node
expect_content quorun.invalid/former former
build "$PYTHON_IMAGE" base
build "$SANDBOX_IMAGE" sandbox
build "$NATIVE_IMAGE" native

# Nodes must not find an image while the builder still unpacks it.
mkdir bin
install /dev/stdin bin/docker << END
#!/bin/sh
"$(command -v docker)" "\$@" || exit
[ "\$1" != build ] || "$(command -v docker)" images -q quorun.invalid/awaited > "$WORK/early"
END
PATH=$WORK/bin:$PATH build quorun.invalid/awaited awaited
[[ -e early && ! -s early ]] || die "an image had its name before the builder ended"
expect_content quorun.invalid/awaited awaited

curl -fs --retry 60 --retry-delay 1 --retry-connrefused -o /dev/null "http://$address/v2/" || die "no registry: $(cat registry.log)"
logged release.log deploy/release.sh push

# what the release's other machine pushes
other=arm64
[[ $(architecture) != arm64 ]] || other=amd64
build quorun.invalid/other:0.0.0 "$other" --platform "linux/$other"
for name in node base sandbox native; do
    docker tag quorun.invalid/other:0.0.0 "$QUORUN_REGISTRY/$name:0.0.0-$other"
    logged release.log docker push "$QUORUN_REGISTRY/$name:0.0.0-$other"
done
logged release.log deploy/release.sh manifests
docker images --format '{{.Repository}}:{{.Tag}}' | grep -E ':0\.0\.0(-|$)' | xargs docker rmi > /dev/null

cp target/assets/release.txt "$RELEASE_NOTE"
RELEASE=rehearsed
for name in node base sandbox native; do
    pull_released "$name" "quorun.invalid/pulled:$name" || die "the image $name could not be pulled"
    expect_content "quorun.invalid/pulled:$name" "$name"
done
say "images of two architectures are built, pushed, listed and pulled"
