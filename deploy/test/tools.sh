# Finds or installs what the tests need, before anything is built.

# also the oldest version that .config/nextest.toml accepts
readonly NEXTEST_VERSION=0.9.132

# what is missing and will not be installed, and the packages that will be
MISSING=()
PACKAGES=()

# Notes something that the machine lacks. --install-engine provides it if it has packages.
lacks() { # WHAT [PACKAGE]...
    if (($# == 1)); then
        MISSING+=("$1")
    elif ((INSTALL)); then
        PACKAGES+=("${@:2}")
    else
        MISSING+=("$1 (packages: ${*:2})")
    fi
}

# Names all that is missing at once, or installs it.
provide_missing() {
    local advice=
    ((INSTALL)) || advice=$'\n''On Debian and Ubuntu, --install-engine installs packages, the browser and cargo-nextest.'
    ((${#MISSING[@]} == 0)) || die "the tests need:$(printf '\n  - %s' "${MISSING[@]}")$advice"
    ((${#PACKAGES[@]} == 0)) || apt_install "${PACKAGES[@]}"
    PACKAGES=()
}

has_nextest() {
    local version
    version=$(cargo nextest --version 2> /dev/null | sed -nE '1s/^cargo-nextest ([0-9.]+).*/\1/p') || return
    [[ $version ]] && at_most "$NEXTEST_VERSION" "$version"
}

install_nextest() { # FOLDER
    say "installing cargo-nextest $NEXTEST_VERSION"
    if have micromamba && logged "$WORK/nextest.log" micromamba create -y -p "$1" -c conda-forge "cargo-nextest=$NEXTEST_VERSION"; then
        return
    fi
    logged "$WORK/nextest.log" cargo install --locked --root "$1" "cargo-nextest@$NEXTEST_VERSION" \
        || die "cargo-nextest could not be installed; the reason is above"
}

# Prints the path of the browser in which the console is tested. A snap is of no use: it cannot read the tests' folders.
find_browser() {
    local name path
    if [[ ${CHROMIUM-} ]]; then
        type -P "$CHROMIUM"
        return
    fi
    for name in chromium google-chrome chromium-browser target/browser/*/*/{chrome-headless-shell,headless_shell}; do
        path=$(type -P "$name") || continue
        # Ubuntu's chromium-browser is a script that starts the snap
        if [[ $path != */snap/bin/* ]] && ! grep -qI /snap/bin/ "$path"; then
            realpath -s "$path"
            return
        fi
    done
    return 1
}

install_browser() {
    apt_update
    if packaged chromium; then
        apt_install chromium chromium-sandbox fonts-dejavu-core
        return
    fi
    say "installing Playwright's browser"
    local -x PLAYWRIGHT_BROWSERS_PATH=$PWD/target/browser
    (cd tests/console && npm ci --silent --ignore-scripts && logged "$WORK/browser.log" npx playwright install --with-deps --only-shell chromium) \
        || die "no browser could be installed; let CHROMIUM name Chromium or Chrome"
}

node_version() { node --version 2> /dev/null | tr -d v; }

# Tests compare Dockerfiles with BuildKit. Clients before version 23 have it built in.
has_buildkit() {
    docker buildx version > /dev/null 2>&1 || [[ "$(PATH=/usr/bin:$PATH docker --version)" == 'Docker version 20.'* ]]
}

note_missing_for_rust_tests() {
    local tool
    if ! find_cargo || ! at_most "$RUST_VERSION" "$(rustc_version)"; then
        lacks "Rust $RUST_VERSION or later, with cargo (https://rustup.rs)"
    fi
    has_nextest || ((INSTALL)) || lacks "cargo-nextest $NEXTEST_VERSION or later (https://nexte.st)"
    links_statically || lacks "a C compiler that links statically; on Fedora with glibc-static" gcc libc6-dev
    # the manual's examples run as they stand there, and the clients are installed from git
    for tool in curl jq git openssl; do
        have "$tool" || lacks "$tool" "$tool"
    done
    if have python3 && ! python3 -c 'import sys; sys.exit(sys.version_info < (3, 11))'; then
        lacks "Python 3.11 or later as python3"
    elif ! python3 -c 'import ensurepip, venv' 2> /dev/null; then
        lacks "python3 with venv" python3-venv
    fi
}

note_missing_for_all_steps() {
    cargo fmt --version > /dev/null 2>&1 || lacks "rustfmt (rustup component add rustfmt)"
    clippy-driver --version > /dev/null 2>&1 || lacks "clippy (rustup component add clippy)"
    if ! have npm || ! at_most 22 "$(node_version)"; then
        have micromamba || lacks "Node.js 22 or later with npm (https://nodejs.org), or micromamba, which provides it"
    fi
    if ! find_browser > /dev/null; then
        if [[ ${CHROMIUM-} ]]; then
            lacks "a browser: CHROMIUM names $CHROMIUM, which is not a program"
        elif ((! INSTALL)); then
            lacks "Chromium or Chrome, not as a snap; CHROMIUM can name it"
        fi
    fi
    ! have docker || ((INSTALL)) || has_buildkit || lacks "Docker's plugin buildx" docker-buildx
    have docker || ((INSTALL)) || lacks "Docker"
    # with apt, deploy/check.sh unpacks them below target/
    local tool
    for tool in prometheus promtool nginx caddy; do
        have apt-get || have "$tool" || lacks "$tool"
    done
}

# The distributions' own Node.js is often too old.
provide_node() {
    if have npm && at_most 20.19 "$(node_version)"; then
        return
    fi
    local folder=$PWD/target/nodejs
    [[ -x $folder/bin/npm ]] || logged "$WORK/node.log" micromamba create -y -p "$folder" -c conda-forge nodejs=22 \
        || die "Node.js could not be installed; the reason is above"
    PATH=$folder/bin:$PATH
}

# Ends the script unless the machine has all that these steps need. Tools without a package go below target/.
require_tools() { # all|rust
    local nextest=$PWD/target/nextest-$NEXTEST_VERSION
    PATH=$nextest/bin:$PATH
    note_missing_for_rust_tests
    [[ $1 != all ]] || note_missing_for_all_steps
    provide_missing

    if [[ $1 == all ]]; then
        require_engine
        check_engine
        [[ "$(docker info --format '{{.SecurityOptions}}')" != *rootless* ]] \
            || die "the tests run a second engine in an unconfined container, so they need a Docker engine that is not rootless"
        has_buildkit || die "the tests need Docker's plugin buildx, and apt has no package of it"
        probe_if_building
        deploy/check.sh /bin/true tools
        provide_node
        find_browser > /dev/null || install_browser
    fi
    has_nextest || install_nextest "$nextest"
}
