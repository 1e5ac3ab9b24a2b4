# Formatters, linters and type checkers.

# Fails for what Rust's tools have found, unless they are newer than those of CI: each version invents lints.
reject_findings() { # WHAT
    if ((TEST_STRICT)) || [[ $(rustc_version) == "$RUST_VERSION".* ]]; then
        die "there are $1, which are above"
    fi
    say "the $1 above are from Rust $(rustc_version); they fail a run only with Rust $RUST_VERSION or --strict"
}

check_formatting() { cargo fmt --all --check || reject_findings "differences in formatting"; }

install_linters() { # DIRECTORY
    mkdir -p "$1"
    cp tests/lint/* "$1"
    python3 -m venv "$1"
    "$1/bin/pip" install -q --no-compile -r "$1/requirements.txt"
    (cd "$1" && install_npm_packages)
    : > "$1/complete"
}

# Formatters, linters and type checkers for everything that is not Rust, and the links of the documentation.
run_linters() { # DIRECTORY_OF_TOOLS
    local tools=$1 shell python
    mapfile -t shell < <(find .ci .github clients deploy.sh deploy node/compat sandbox tests \( -name target -o -name node_modules \) -prune -o -type f -exec sed -nsE '1{/^#!.*sh$/F}' {} +)
    mapfile -t python < <(find deploy node/bench/src node/cli/src node/compat node/engine node/http sandbox tests \( -name target -o -name node_modules \) -prune -o -name '*.py' -print)
    "$tools/bin/shfmt" -d -i 4 -bn -ci -sr "${shell[@]}" deploy/{lib,test}/*.sh tests/platforms/images.sh
    "$tools/bin/shellcheck" -x --check-sourced "${shell[@]}"
    "$tools/bin/ruff" format --check "${python[@]}" clients/python/{quorun,tests}
    "$tools/bin/ruff" check "${python[@]}" clients/python/{quorun,tests}
    "$tools/bin/mypy" --strict --ignore-missing-imports --python-version 3.10 clients/python/{quorun,tests}
    "$tools/bin/python" tests/scripts/check_types.py "${python[@]}"
    "$tools/node_modules/.bin/eslint" -c "$tools/eslint.config.mjs" clients/typescript/{src,tests} examples/*/{page,server} sandbox tests node/console/web
    "$tools/node_modules/.bin/prettier" --check --log-level warn clients/typescript examples/*/{page,server} tests/console node/console/web
    # test_console and clients/test.sh check the types of the console, the example and the client
    find sandbox tests \( -path tests/console -o -path sandbox/native \) -prune -o -name '*.ts' -exec "$tools/node_modules/.bin/tsc" --noEmit --strict --target es2025 --module nodenext \
        --types node --typeRoots "$tools/node_modules/@types" {} +
    # these stand in for Node's types
    "$tools/node_modules/.bin/tsc" --noEmit --strict --lib es2022 sandbox/native/typescript/node.d.ts
    tests/scripts/links.py
    deploy/manual.py --check
    tests/figures/run selftest
    tests/figures/run check
    tests/scripts/import_cycles.py
    deploy/release.sh version
    tests/scripts/release_notes.sh
}

# The downloads have timeouts, so only the linters wait for spare time.
check_scripts() {
    local tools
    tools=target/lint-$(cat tests/lint/* | sha256sum | cut -c 1-16)
    [[ -e $tools/complete ]] || install_linters "$tools"
    in_spare_time run_linters "$tools"
}

# Prints the dependencies of some packages with their features, without the program itself.
list_features() { # OPTION...
    cargo tree --locked --prefix none --format '{p} [{f}]' "$@" | sed -E 's/ \(\*\)$//; /^(quorun |$)/d' | sort -u
}

check_shared_build() {
    list_features --package quorun-features --edges normal,build > "$WORK/features"
    list_features --workspace | diff "$WORK/features" - \
        || die "cargo build and cargo test would not share one build; add the differences above to tests/features/Cargo.toml"
}

check_rust() {
    local command=clippy
    ((! TEST_STRICT)) || command=build
    check_formatting
    check_shared_build
    build_without_warnings "$command" --workspace --all-targets
    # --all-targets leaves this one out
    build_without_warnings "$command" --workspace --test integration
}

begin_lints() {
    wants lint || return 0
    beside "lint: scripts and links" check_scripts
    beside "lint: Rust" in_spare_time check_rust
}

finish_lints() {
    [[ ${STEP["lint: Rust"]-} ]] || return 0
    finish "lint: scripts and links"
    finish "lint: Rust"
}
