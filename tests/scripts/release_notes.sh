#!/usr/bin/env bash
# Tests the step `notes` of a release, with this tree's changelog and with an example.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
export QUORUN_RELEASES=https://forge.invalid/quorun/releases
deploy/release.sh notes > /dev/null

clone=$(mktemp -d)
trap 'rm -rf "$clone"' EXIT
cp -R --parents deploy/{lib,release.sh} sandbox/image/languages.toml "$clone"
cd "$clone"
cat > CHANGELOG.md << 'END'
# Changelog
## 1.2.30
later
## 1.2.3 (2030-01-01)
[page](docs/a.md#b), [earlier](#122), [outside](https://example.org/)
### Upgrade
## 1.2.2
earlier
END

echo 'version = "1.2.3"' > Cargo.toml
deploy/release.sh notes > printed
diff - printed << 'END'
[page](https://forge.invalid/quorun/blob/v1.2.3/docs/a.md#b), [earlier](https://forge.invalid/quorun/blob/v1.2.3/CHANGELOG.md#122), [outside](https://example.org/)
### Upgrade
END

echo 'version = "1.2.4"' > Cargo.toml
if deploy/release.sh notes 2> refusal; then
    echo "a version without a section has got notes" >&2
    exit 1
fi
diff - refusal <<< 'release.sh: CHANGELOG.md has no section "## 1.2.4"'
