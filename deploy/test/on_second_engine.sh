#!/usr/bin/env bash
# The tests that depend on the engine's version and image store. tests/platforms/with_engine.sh runs this for `./deploy.sh test`,
# whose folder has the program and the list of test programs: on_second_engine.sh FOLDER deployment|tests
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
. ./deploy.sh
. deploy/test/run.sh

WORK=$(mktemp -d -p "$1")
cp "$1/program" "$WORK"
require_engine
if [[ $2 == deployment ]]; then
    (try_deployment)
    tests/platforms/release_images.sh
else
    ln -s "$1"/{test-programs,test-report,skipped-tests} "$WORK"
    TEST_TMPDIR=$TMPDIR
    TEST_PROFILE=images
    run_nextest "tests on the second engine"
fi
