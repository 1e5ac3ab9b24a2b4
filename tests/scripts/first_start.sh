#!/usr/bin/env bash
# Tests that deploy.sh names what a host lacks before it builds anything. A script stands in for the engine's client.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
. deploy/lib/common.sh
unset "${!QUORUN_@}" DOCKER_HOST
WORK=$(mktemp -d)
trap 'kill "$server" 2> /dev/null; rm -rf "$WORK"' EXIT
mkdir -p "$WORK/bin" "$WORK/www"/{debian/dists/{trixie,trixie-backports},pypi/py-rattler,npm,conda/noarch}
touch "$WORK/www"/{debian/dists/{trixie,trixie-backports}/InRelease,npm/js-md5,conda/noarch/repodata.json.zst}
mapfile -t ports < <(free_ports 4)
python3 -m http.server -b 127.0.0.1 -d "$WORK/www" "${ports[3]}" > /dev/null 2>&1 &
server=$!
mirror=http://127.0.0.1:${ports[3]}
export no_proxy=127.0.0.1 QUORUN_HTTP_PORT_1=${ports[0]} QUORUN_HTTP_PORT_2=${ports[1]} QUORUN_HTTP_PORT_3=${ports[2]}
export DEBIAN_MIRROR=$mirror/debian PIP_INDEX_URL=$mirror/pypi npm_config_registry=$mirror/npm/ CONDA_FORGE=$mirror/conda
curl -fs --retry 60 --retry-delay 1 --retry-connrefused -o /dev/null "$mirror/"

cat > "$WORK/bin/docker" << 'END'
#!/bin/sh
case "$*" in
    'version --format'*) echo "$ENGINE_VERSION" ;;
    version) [ "$ENGINE" ] && echo "$ENGINE" ;;
    'compose version') echo 'Docker Compose' ;;
    'context inspect'*Name*) echo "${CONTEXT:-default}" ;;
    'info --format {{.OSType}}'*) echo "${INFO:-linux|/var/lib/docker|true|true|[]}" ;;
    'info --format {{.Sec'*) ;;
    'info --format {{.MemTotal}}'*) echo "$MEMORY colima" ;;
    pull*) echo 'the first image is pulled' >&2 && kill "$SCRIPT_PROCESS" ;;
    *) exit 1 ;;
esac
END
chmod +x "$WORK/bin/docker"
# A copy has neither the user's .env nor a release.
cp -R --parents Cargo.toml deploy.sh deploy/{lib,test} docker-compose.yaml sandbox/image "$WORK"
cd "$WORK"
export PATH=$WORK/bin:$PATH ENGINE=Docker QUORUN_PROGRAM=/bin/true COMMAND=up

expect() { # WORDS [NAME=VALUE]...
    local output
    # shellcheck disable=SC2016
    output=$(timeout 100 env "${@:2}" bash -c 'SCRIPT_PROCESS=$$ exec ./deploy.sh $COMMAND' 2>&1) && die "the start with ${*:2} succeeded"
    [[ $output == *"$1"* ]] || die "the start with ${*:2} should say \"$1\", and said: $output"
}

expect 'getting the image debian'
snap='INFO=linux|/var/snap/docker/common/var-lib-docker|true|true|[]'
expect 'sudo snap remove docker), and run again with --install-engine' "$snap"
expect 'run ./deploy.sh images --install-engine' "$snap" COMMAND=upgrade
expect 'cgroup_enable=memory' INFO='linux|/var/lib/docker|false|true|[]'
expect 'cgroup driver systemd' INFO='linux|/home/a/docker|false|false|[name=rootless]'
expect 'switch it to Linux containers' INFO='windows|C:|true|true|[]'
expect 'install Podman 5.1' ENGINE=Podman ENGINE_VERSION=4.9.3 DOCKER_HOST=tcp://127.0.0.1:1
expect 'docker context use default' ENGINE= CONTEXT=desktop-linux
expect "Debian's archive of backports does not answer" DEBIAN_MIRROR="$mirror/none"
expect "PyPI does not answer at $mirror/none/" PIP_INDEX_URL="http://name:secret@127.0.0.1:${ports[3]}/none"
expect "npm's registry does not answer" npm_config_registry="$mirror/none"
expect 'conda-forge does not answer' CONDA_FORGE="$mirror/none"

# shellcheck disable=SC2016
printf '#!/bin/sh\n[ "$1" != -static ]\n' | install /dev/stdin bin/cc
expect 'colima start --memory 4' QUORUN_PROGRAM= MEMORY=$((2 << 30))
expect 'Fedora and RHEL need the package glibc-static' QUORUN_PROGRAM= MEMORY=$((3 << 30))
expect 'cannot be compiled without a container: cc cannot link' QUORUN_PROGRAM= ENGINE=

# The tests name all that is missing at once, and no snap counts as a browser.
for name in chromium chromium-browser google-chrome; do
    printf '#!/bin/sh\nexec /snap/bin/chromium\n' | install /dev/stdin "bin/$name"
done
install /bin/false bin/clippy-driver
for words in 'link statically' 'rustup component add clippy' 'not as a snap'; do
    expect "$words" COMMAND='test --suite lint,clients' CHROMIUM=
done
expect 'CHROMIUM names /none' COMMAND='test --suite=clients' CHROMIUM=/none
expect 'there is no suite "browser"' COMMAND='test --suite lint,browser'
expect '--suite does not go with "cluster"' COMMAND='test --suite lint cluster'

# A run asks only for its own tools.
for options in '' --suite=cluster; do
    missing=$(CHROMIUM='' ./deploy.sh test ${options:+"$options"} 2>&1 | grep '^  - ') || true
    [[ $missing == *'link statically'* && $missing != *@(clippy|snap)* ]] || die "test $options asks for: $missing"
done

# Prints the exit code of a step in which this Rust has given warnings.
code_with_warnings() { # VERSION STRICT
    printf '#!/bin/sh\necho rustc %s\n' "$1" | install /dev/stdin bin/rustc
    TEST_STRICT=$2 bash -c '. ./deploy.sh; . deploy/test/run.sh; reject_findings warnings' deploy.sh > /dev/null 2>&1
    echo "$?"
}
pinned=$(sed -n 's/^rust-version = "\(.*\)"/\1.0/p' Cargo.toml)
codes="$(code_with_warnings "$pinned" 0) $(code_with_warnings 1.999.0 0) $(code_with_warnings 1.999.0 1)"
[[ $codes == '1 0 1' ]] || die "warnings of the pinned Rust, a newer one, and a newer one with --strict gave the codes $codes"
say "a start that cannot succeed is refused at once, with the remedy"
