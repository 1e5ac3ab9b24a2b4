# Finds and sets the version wherever a file cannot take it from Cargo.toml.

readonly VERSION_PATTERN='[0-9]+\.[0-9]+\.[0-9]+'

# Runs a command for each kind of place, with a pattern of the text before the version and with the files.
for_version_places() { # COMMAND...
    local files names='quorun(\.invalid)?/(node|native|base|sandbox(-[a-z]+)?):|sandbox&tag=|quorun[-_](npm-)?'
    # The changelog, the measured figures and the tests in Rust name old versions on purpose.
    mapfile -t files < <(grep -rlIE "($names)$VERSION_PATTERN" --exclude={'*.rs',figures.json} --exclude-dir={node_modules,target} \
        README.md docker-compose.yaml clients deploy docs examples node sandbox tests)
    "$@" "$names" "${files[@]}"
    "$@" '^version = "' Cargo.toml clients/python/pyproject.toml
    "$@" '^  "version": "' package.json clients/typescript/package.json
    "$@" '^version: |^appVersion: ' deploy/helm/quorun/Chart.yaml
    "$@" '^    "version": "' docs/openapi.json
}

replace_version() { # VERSION PREFIX FILE...
    sed -i -E "s#($2)$VERSION_PATTERN#\\1$1#g" "${@:3}"
}

reject_other_versions() { # PREFIX FILE...
    local found
    found=$(grep -HnoE "($1)$VERSION_PATTERN" "${@:2}") || die "there is no version in ${*:2}"
    ! grep -v "[^0-9]${VERSION//./\\.}\$" <<< "$found" >&2 \
        || die "the places above do not have the version $VERSION; run deploy/release.sh set-version $VERSION"
}
