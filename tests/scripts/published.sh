#!/usr/bin/env bash
# Publishes a program to a registry and a file server on loopback, and starts a cluster from there as users do: published.sh PROGRAM
# Run it with tests/platforms/with_engine.sh. The release has a version of its own, and a stand-in for the standard image.
set -euo pipefail
program=$(realpath "$1")
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
. deploy/lib/common.sh
unset "${!QUORUN_@}"
export no_proxy=127.0.0.1${no_proxy:+,$no_proxy}
WORK=$(mktemp -d)
# Later than the program's: for the image of an earlier version, nodes wait only if that of their own is announced.
version=999.0.$$
servers=()
mapfile -t ports < <(free_ports 5)
registry=127.0.0.1:${ports[3]}/team/quorun
repository=http://127.0.0.1:${ports[4]}/team/quorun
files=$WORK/www/team/quorun/releases/download/v$version
export QUORUN_HTTP_PORT_1=${ports[0]} QUORUN_HTTP_PORT_2=${ports[1]} QUORUN_HTTP_PORT_3=${ports[2]}
export COMPOSE_PROJECT_NAME=published-$$ QUORUN_CLUSTER=published-$$

remove_images() {
    docker images --digests --format '{{.Repository}}:{{.Tag}} {{.Repository}}@{{.Digest}}' | tr ' ' '\n' \
        | grep -v '<none>' | grep -e "^$registry/" -e ":$version\$" | while read -r name; do
        docker rmi "$name" > /dev/null 2>&1 || true
    done
}

clean_up() {
    set +e
    [[ ! -e $WORK/clone/deploy.sh ]] || "$WORK/clone/deploy.sh" down --volumes > /dev/null 2>&1
    kill "${servers[@]}" 2> /dev/null
    remove_images
    rm -rf "$WORK"
}
trap clean_up EXIT
trap 'exit 143' TERM

expect() { # WORDS COMMAND...
    local output
    output=$("${@:2}" 2>&1) || true
    [[ $output == *"$1"* ]] || die "${*:2} should say \"$1\", and said: $output"
}

# What a start in the clone decides.
decide() { bash -c '. ./deploy.sh; WORK=$(mktemp -d -p "$1"); read_settings; find_release' deploy.sh "$WORK"; }

have docker-registry || die "docker-registry is missing; run this with tests/platforms/with_engine.sh"
mkdir -p "$files" "$WORK/clone" "$WORK/bin"
echo "{version: 0.1, storage: {filesystem: {rootdirectory: $WORK/registry}}, http: {addr: '${registry%%/*}'}}" > "$WORK/registry.yml"
docker-registry serve "$WORK/registry.yml" > /dev/null 2>&1 &
servers+=("$!")
python3 -m http.server -b 127.0.0.1 -d "$WORK/www" "${ports[4]}" > /dev/null 2>&1 &
servers+=("$!")
for url in "http://${registry%%/*}/v2/" "$repository/"; do
    curl -fs --retry 60 --retry-delay 1 --retry-connrefused -o /dev/null "$url"
done

# The clone has no sources of the program, so it cannot compile anything.
cp -R --parents Cargo.toml deploy.sh deploy/{lib,release.sh,install.sh} docker-compose.yaml node/Dockerfile sandbox/image "$WORK/clone"
cd "$WORK/clone"
sed -i "s/^version = \"$VERSION\"/version = \"$version\"/; s/:$VERSION/:$version/" Cargo.toml sandbox/image/languages.toml docker-compose.yaml
git init -q
git remote add origin "$repository.git"
git add .
commit=(git -c user.name=test -c user.email=test@quorun.invalid -c commit.gpgsign=false commit -q --allow-empty -m test)
"${commit[@]}"
expect "no release answers at $repository/releases/download/v$version" decide

docker tag "$PYTHON_IMAGE" "quorun/base:$version"
# A start ends with a job in Ruby, which shows that the nodes have gone over from `base` to this image.
docker build -q --provenance=false -t "quorun/sandbox:$version" - > /dev/null << END
FROM $PYTHON_IMAGE
RUN printf '#!/bin/sh\\nprintf 42' > /usr/bin/ruby && chmod 755 /usr/bin/ruby
END
# The program's built-in languages name the images of its own version.
export QUORUN_FILES=./sandbox/image QUORUN_LANGUAGES=/etc/quorun/languages.toml
bash -c '. ./deploy.sh; WORK=$1; require_builder; QUORUN_NODE_IMAGE=$NODE_IMAGE prepare_node "$2"' deploy.sh "$WORK" "$program"
docker tag "quorun.invalid/node:$version" "quorun.invalid/native:$version"
name=quorun-$version-linux-$(architecture)
install -D "$program" "$WORK/$name/quorun"
mkdir -p target/assets
tar -C "$WORK" -c "$name" | gzip -1 > "target/assets/$name.tar.gz"
for step in push "manifests $(architecture)" installer checksums; do
    # shellcheck disable=SC2086
    QUORUN_REGISTRY=$registry QUORUN_RELEASES=$repository/releases logged "$WORK/release.log" deploy/release.sh $step
done
mv target/assets/* "$files"
remove_images

logged "$WORK/up.log" ./deploy.sh
cat "$WORK/up.log"
grep -q 'all standard languages work' "$WORK/up.log" || die "the start did not complete"
expect 'an image is on its way' docker logs "$COMPOSE_PROJECT_NAME-node1-1"
! grep -q building "$WORK/up.log" || die "something was built"
cmp "$program" target/release/quorun
[[ -z $(docker ps -q --filter "label=quorun.coming=quorun/sandbox:$version") ]] || timeout 60 docker wait \
    "$(docker ps -aq --filter "label=quorun.coming=quorun/sandbox:$version")" > /dev/null 2>&1 || (($? != 124)) \
    || die "the image is still announced"
./deploy.sh down --volumes > /dev/null 2>&1

expect "getting the image $registry/native" ./deploy.sh images --native

rm target/release/quorun
expect 'The nodes are native' env QUORUN_EXECUTOR=native ./deploy.sh
cmp "$program" target/release/quorun
./deploy.sh down --volumes > /dev/null

installer() { curl -fsS "$repository/releases/download/v$version/install.sh" | PATH=/usr/bin:/bin QUORUN_INSTALL_DIR=$WORK/bin sh; }
expect "Installed $WORK/bin/quorun" installer
cmp "$program" "$WORK/bin/quorun"
rm "$WORK/bin/quorun"
echo >> "$files/$name.tar.gz"
expect "does not match its checksum" installer
[[ ! -e $WORK/bin/quorun ]] || die "a program with a wrong checksum was installed"
sed -i "/$name.tar.gz/d" "$files/SHA256SUMS"
expect "this release has no $name.tar.gz" installer

echo >> deploy.sh
expect "this checkout has changes, so it is built" decide
git checkout -q deploy.sh
"${commit[@]}"
expect "this checkout is not the release v$version, so it is built" decide
git reset -q HEAD~
echo >> "$files/release.txt"
expect "does not match its checksums, so this version is built" decide
rm "$files/SHA256SUMS"
expect "taking the release" decide

while read -r origin; do
    git remote set-url origin "$origin"
    # shellcheck disable=SC2016
    expect "[https://forge.invalid/team/quorun/releases/download/v$version]" bash -c '. ./deploy.sh; echo "[$(release_address)]"' deploy.sh
done << 'END'
https://forge.invalid/team/quorun
https://name:secret@forge.invalid/team/quorun.git/
git@forge.invalid:team/quorun.git
ssh://git@forge.invalid:2222/team/quorun.git
END
say "a published version starts without compiling, and a damaged one is not taken"
