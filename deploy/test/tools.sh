# Finds or installs what the tests need, before anything is built.

# also the oldest version that .config/nextest.toml accepts
readonly NEXTEST_VERSION=0.9.132
readonly NODE_VERSION=26
# the PATH of nodes in tests (tests/src/node.rs)
readonly NODES_PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin

# what is missing and will not be installed, and the packages that will be
MISSING=()
PACKAGES=()

# Notes something that the host lacks. --install-engine provides it if it has packages.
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

install_nextest() { # DIRECTORY
    say "installing cargo-nextest $NEXTEST_VERSION"
    if have micromamba && logged "$WORK/nextest.log" micromamba create -y -p "$1" -c conda-forge "cargo-nextest=$NEXTEST_VERSION"; then
        return
    fi
    logged "$WORK/nextest.log" cargo install --locked --root "$1" "cargo-nextest@$NEXTEST_VERSION" \
        || die "cargo-nextest could not be installed; the reason is above"
}

# Prints the path of the browser in which the console is tested. A snap is of no use: it cannot read the tests' directories.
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

# Installs what the lock file of the current directory names. With --silent, npm would hide its errors too.
install_npm_packages() { npm ci --loglevel error --ignore-scripts --no-audit --no-fund; }

install_browser() {
    apt_update
    if packaged chromium; then
        apt_install chromium chromium-sandbox fonts-dejavu-core
        return
    fi
    say "installing Playwright's browser"
    local -x PLAYWRIGHT_BROWSERS_PATH=$PWD/target/browser
    (cd tests/console && install_npm_packages && logged "$WORK/browser.log" npx playwright install --with-deps --only-shell chromium) \
        || die "no browser could be installed; let CHROMIUM name Chromium or Chrome"
}

has_node() { have npm && at_most "$NODE_VERSION" "$(node --version 2> /dev/null | tr -d v)"; }

# Tests compare Dockerfiles with BuildKit. Clients before version 23 have it built in.
has_buildkit() {
    docker buildx version > /dev/null 2>&1 || [[ "$(PATH=/usr/bin:$PATH docker --version)" == 'Docker version 20.'* ]]
}

note_missing_programs() { # PROGRAM...
    local program
    for program; do
        have "$program" || lacks "$program" "$program"
    done
}

needs_nextest() { ((${#TEST_FILTERS[@]} > 0)) || wants_nodes; }

# The long run builds the package, whose notices need npm.
needs_node() { wants lint sandbox clients || { [[ $TEST_PROFILE == long ]] && wants deploy; }; }

note_missing_for_all_tests() {
    if ! find_cargo || ! at_most "$RUST_VERSION" "$(rustc_version)"; then
        lacks "Rust $RUST_VERSION or later, with cargo (https://rustup.rs)"
    fi
    { links_statically && PATH=$NODES_PATH have gcc; } || lacks "gcc, able to link statically; on Fedora with glibc-static" gcc libc6-dev
    PATH=$NODES_PATH python3 -c 'import sys; sys.exit(sys.version_info < (3, 9))' 2> /dev/null \
        || lacks "Python 3.9 or later as python3 in /usr/bin or /usr/local/bin" python3
    if needs_nextest; then
        has_nextest || ((INSTALL)) || lacks "cargo-nextest $NEXTEST_VERSION or later (https://nexte.st)"
        note_missing_programs jq
    fi
}

note_missing_python() {
    if have python3 && ! python3 -c 'import sys; sys.exit(sys.version_info < (3, 11))'; then
        lacks "Python 3.11 or later as python3"
    elif ! python3 -c 'import ensurepip, venv' 2> /dev/null; then
        lacks "python3 with venv" python3-venv
    fi
}

note_missing_browser() {
    if find_browser > /dev/null; then
        return
    elif [[ ${CHROMIUM-} ]]; then
        lacks "a browser: CHROMIUM names $CHROMIUM, which is not a program"
    elif ((! INSTALL)); then
        lacks "Chromium or Chrome, not as a snap; CHROMIUM can name it"
    fi
}

note_missing_for_suites() {
    if wants lint; then
        cargo fmt --version > /dev/null 2>&1 || lacks "rustfmt (rustup component add rustfmt)"
    fi
    if wants lint || ((TEST_STRICT)); then
        clippy-driver --version > /dev/null 2>&1 || lacks "clippy (rustup component add clippy)"
    fi
    ! wants lint clients deploy || note_missing_python
    if needs_node && ! has_node && ! have micromamba; then
        lacks "Node.js $NODE_VERSION or later with npm (https://nodejs.org), or micromamba, which provides it"
    fi
    ! wants clients || note_missing_browser
    # the practice site's SQL on native nodes
    ! wants clients || note_missing_programs sqlite3
    ! wants sandbox || have micromamba || lacks "micromamba (https://mamba.readthedocs.io), which provides old toolchains"
    # the manual's examples run as they stand there, and the clients are installed from git
    ! wants_engine || note_missing_programs curl openssl
    ! wants clients deploy containerd upgrade || note_missing_programs git
    # with apt, deploy/check.sh unpacks them below target/
    ! wants deploy || have apt-get || note_missing_programs prometheus promtool nginx caddy

    if ((! INSTALL)) && wants_engine; then
        if ! have docker; then
            lacks "Docker"
        elif wants sandbox && ! has_buildkit; then
            lacks "Docker's plugin buildx" docker-buildx
        fi
    fi
}

# The distributions' own Node.js is often too old.
provide_node() {
    ! has_node || return 0
    local directory=$PWD/target/nodejs-$NODE_VERSION
    [[ -x $directory/bin/npm ]] || logged "$WORK/node.log" micromamba create -y -p "$directory" -c conda-forge "nodejs=$NODE_VERSION" \
        || die "Node.js could not be installed; the reason is above"
    PATH=$directory/bin:$PATH
}

require_test_engine() {
    require_builder
    check_engine
    note_engine
    # the tests know no contexts of Docker
    local address
    address=$(engine_address)
    [[ -z $address || $address == "unix://$SOCKET" ]] || export DOCKER_HOST=$address
}

# Ends the script unless the host has all that this run needs. Tools without a package go below target/.
require_tools() {
    local nextest=$PWD/target/nextest-$NEXTEST_VERSION
    PATH=$nextest/bin:$PATH
    note_missing_for_all_tests
    note_missing_for_suites
    provide_missing

    if wants_engine; then
        require_test_engine
        ! wants sandbox || has_buildkit || die "the tests need Docker's plugin buildx, and apt has no package of it"
        probe_if_building
    fi
    if wants deploy; then
        require_compose
        deploy/check.sh /bin/true tools
    fi
    if wants containerd && [[ "$(docker info --format '{{.SecurityOptions}}')" == *rootless* ]]; then
        die "the suite containerd runs a second engine in an unconfined container, so it needs a Docker engine that is not rootless"
    fi
    ! needs_node || provide_node
    ! wants clients || find_browser > /dev/null || install_browser
    ! needs_nextest || has_nextest || install_nextest "$nextest"
}
