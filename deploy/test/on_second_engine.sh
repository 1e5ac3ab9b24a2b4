#!/usr/bin/env bash
# The tests that depend on the engine's version and image store. tests/platforms/with_engine.sh runs this for `./deploy.sh test`,
# whose directory has the program and the list of test programs: on_second_engine.sh DIRECTORY
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
. ./deploy.sh
. deploy/test/run.sh

WORK=$(mktemp -d -p "$1")
cp "$1/program" "$WORK"
require_engine
(try_compose)
tests/platforms/release_images.sh

ln -s "$1"/{test-programs,test-report,skipped-tests,warden} "$WORK"
TEST_TMPDIR=$TMPDIR
TEST_PROFILE=images
run_nextest "second engine"
