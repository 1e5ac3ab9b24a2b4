#!/usr/bin/env bash
# Checks the crates against deny.toml, and lints the workflows. Options go to cargo-deny, such as --offline.
# A new advisory can fail this for an unchanged tree, so it is in no suite. .github/workflows/audit.yaml runs it.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
. deploy/lib/common.sh

readonly TOOLS=$PWD/target/audit-tools
PATH=$PATH:$TOOLS/bin
if ! have cargo-deny || ! have actionlint; then
    have micromamba || die "this needs cargo-deny and actionlint, or micromamba, which provides them"
    micromamba create -q -y -p "$TOOLS" -c conda-forge 'cargo-deny>=0.19' 'actionlint>=1.7.12'
fi

actionlint
cargo deny --locked "$@" check
