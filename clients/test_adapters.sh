#!/usr/bin/env bash
# Tests the adapters for agent benchmarks with their frameworks. `./deploy.sh test --long` runs it.
set -euo pipefail

if [[ ${1:--} == -* ]]; then
    cat << 'END'
Usage: clients/test_adapters.sh PROGRAM [OPTION OF PYTEST]...

Installs Harbor, Inspect and mini-swe-agent below target/, and runs them with scripted models against three nodes of
PROGRAM. It needs Docker, the standard image, and Python 3.12 or micromamba. PORTS can name eight free ports for the nodes.
END
    exit
fi
PROGRAM=$(realpath -e "$1")
shift
cd "$(dirname "${BASH_SOURCE[0]}")/.."
. deploy/lib/common.sh

readonly TESTS=$PWD/clients/python/tests/adapters
TOOLS=$PWD/target/adapters-$(sha256sum < "$TESTS/requirements.txt" | cut -c 1-16)
# The path is short because those of sockets are limited.
WORK=$(mktemp -d /tmp/qa.XXXX)
trap 'rm -rf --one-file-system "$WORK"' EXIT
unset "${!QUORUN_@}" PYTHONDONTWRITEBYTECODE
export PIP_DISABLE_PIP_VERSION_CHECK=1

if [[ ! -e $TOOLS/complete ]]; then
    say "installing the frameworks"
    if python3 -c 'import sys; sys.exit(sys.version_info < (3, 12))'; then
        python3 -m venv --clear "$TOOLS"
    elif have micromamba; then
        logged "$WORK/python.log" micromamba create -y -p "$TOOLS" -c conda-forge python=3.12 pip
    else
        die "Harbor needs Python 3.12 or later as python3, or micromamba, which provides it"
    fi
    logged "$WORK/pip.log" "$TOOLS/bin/pip" install --no-deps --no-compile -r "$TESTS/requirements.txt"
    : > "$TOOLS/complete"
fi
logged "$WORK/client.log" "$TOOLS/bin/pip" install --no-deps --target "$WORK/client" clients/python

say "testing"
cd "$WORK"
export PROGRAM PORTS=${PORTS:-$(free_ports 8)} EXECUTOR=docker TMPDIR=$WORK PYTHONPATH=$WORK/client PATH=$WORK/client/bin:$TOOLS/bin:$PATH
# The frameworks stay offline, and write only here.
export HOME=$WORK HF_HOME=$WORK HF_HUB_OFFLINE=1 LITELLM_LOCAL_MODEL_COST_MAP=True HARBOR_TELEMETRY=off
unset "${!XDG_@}"
timeout --foreground 1200 pytest -q -p no:cacheprovider "$TESTS" "${TESTS%/*}/test_rewards.py::test_shared_example_gets_its_results" "$@"
