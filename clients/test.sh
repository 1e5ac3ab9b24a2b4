#!/usr/bin/env bash
# Tests both clients as their users install them. The suite `clients` runs it.
set -euo pipefail

if [[ ${1:--} == -* ]]; then
    cat << 'END'
Usage: clients/test.sh PROGRAM [OPTION OF PYTEST]...

Builds both packages, installs them outside the checkout from these files and from a git URL, and tests them against
three nodes of PROGRAM. It needs Python 3.11 or newer with venv, npm, git and curl. Some examples of the guides also need
Docker and the standard image. PORTS can name nine free ports.

Without options, the Python examples of two guides then run on native nodes. For all examples there, set EXECUTOR=native and
pass -k test_guides; that needs sqlite3.

With FORM=long and no options, the examples of the last release's guides run too, where they differ from today's. They come
from the history of git.
END
    exit
fi
PROGRAM=$(realpath -e "$1")
shift
cd "$(dirname "${BASH_SOURCE[0]}")/.."
. deploy/lib/common.sh
. deploy/test/last_release.sh

readonly REQUIREMENTS=clients/python/tests/requirements.txt
TOOLS=$PWD/target/clients-$(sha256sum < "$REQUIREMENTS" | cut -c 1-16)
# The path is short because those of sockets are limited.
WORK=$(mktemp -d /tmp/qc.XXXX)
trap 'wait; rm -rf --one-file-system "$WORK"' EXIT
chmod 1777 "$WORK"
unset "${!QUORUN_@}" "${!GIT_@}" PYTHONDONTWRITEBYTECODE
export PIP_DISABLE_PIP_VERSION_CHECK=1 npm_config_{audit,fund,update_notifier}=false npm_config_prefer_offline=true

install_both() { # DIRECTORY PYTHON_PACKAGE NPM_PACKAGE...
    logged "$1.log" pip install --no-deps --target "$1/python" "$2"
    echo '{"type": "module"}' > "$1/package.json"
    (cd "$1" && logged "$1.log" npm install "${@:3}")
}

if [[ ! -e $TOOLS/complete ]]; then
    say "installing the tools"
    python3 -m venv --clear "$TOOLS"
    logged "$WORK/pip.log" "$TOOLS/bin/pip" install --no-deps --no-compile -r "$REQUIREMENTS"
    : > "$TOOLS/complete"
fi
PATH=$TOOLS/bin:$PATH

say "installing from git"
# A repository of its own has the changes that are not committed.
repository=(git --git-dir "$WORK/quorun.git" --work-tree . -c user.name=test -c user.email=test@example.com)
git init -q --bare "$WORK/quorun.git"
"${repository[@]}" add .gitignore LICENSE README.md package.json clients
"${repository[@]}" commit -q --no-gpg-sign --no-verify -m Clients
install_both "$WORK/git" "git+file://$WORK/quorun.git#subdirectory=clients/python" "git+file://$WORK/quorun.git" &

say "installing the packages of a release"
deploy/release.sh version "v$VERSION"
deploy/release.sh clients "$WORK"
install_both "$WORK/release" "$WORK"/quorun-*.whl "$WORK"/quorun-*.tgz typescript@7.1.2 @types/node@26.6.13 undici-types@8.9.0
wait "$!"

export PROGRAM PORTS=${PORTS:-$(free_ports 9)} TMPDIR=$WORK

# Runs the tests in a new directory, beside copies of the installed packages.
run_tests() ( # DIRECTORY [OPTION]...
    local tests=$PWD/clients/python/tests
    mkdir "$1"
    cp -R "$WORK"/{git,release} "$1"
    cd "$1"
    PYTHONPATH=$1/release/python MSWEA_GLOBAL_CONFIG_DIR=$1 \
        timeout --foreground 900 pytest -q -W error -p no:cacheprovider --ignore "$tests/adapters" "$tests" "${@:2}"
)

released=
if [[ ${FORM-} == long ]] && (($# == 0)); then
    if has_last_release; then
        released=$WORK/guides
        tests/scripts/released_guides.sh "$released"
    else
        say "NOT CHECKED: $NO_LAST_RELEASE"
    fi
fi

say "testing"
RELEASED_GUIDES=$released run_tests "$WORK/new" "$@"
(($# == 0)) || exit 0
say "testing the Python of the two guides for agents on native nodes; TypeScript and the other guides are left to --long"
EXECUTOR=native run_tests "$WORK/native" -k 'test_examples_print_the_shown_output[agent and -python]'
