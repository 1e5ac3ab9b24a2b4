# What builds download from: this host's proxies, mirrors and certificates, and a check of each source.

# Seconds that a source may take to answer a probe.
readonly PROBE_SECONDS=10
readonly DEBIAN_ARCHIVE=http://deb.debian.org/debian
readonly PYPI_PROBE=py-rattler/ NPM_PROBE=js-md5 CONDA_PROBE=noarch/repodata.json.zst

# What a build or a bootstrap needs to get out: the usual variables, and apt's own proxy where they are not set.
PROXIES=()
find_proxies() {
    local name value
    for name in http_proxy https_proxy no_proxy HTTP_PROXY HTTPS_PROXY NO_PROXY; do
        [[ -z ${!name-} ]] || PROXIES+=("$name=${!name}")
    done
    if [[ -z ${http_proxy-}${HTTP_PROXY-} ]] && have apt-config; then
        value=$(apt-config shell p Acquire::http::Proxy 2> /dev/null | sed -n "s/^p='\(.*\)'\$/\1/p")
        [[ -z $value || $value == DIRECT ]] || PROXIES+=("http_proxy=$value")
    fi
}

# Sets the mirrors that apt, pip, npm and conda use on this host. Each is empty if there is none.
find_mirrors() {
    [[ -z ${MIRRORS_FOUND-} ]] || return 0
    MIRRORS_FOUND=1
    local alias
    APT_ARCHIVE=${DEBIAN_MIRROR:-$(find_archive "$SUITE" Debian || true)}
    # Debian's image has no certificates yet, and an image's history shows this address.
    if [[ $APT_ARCHIVE == http://+([^@]) ]]; then
        DEBIAN_MIRROR=${APT_ARCHIVE#"$DEBIAN_ARCHIVE"}
        DEBIAN_MIRROR=${DEBIAN_MIRROR:+$APT_ARCHIVE}
    else
        [[ -z ${DEBIAN_MIRROR-} ]] || die "DEBIAN_MIRROR must begin with http:// and have no password; apt checks the signatures"
        DEBIAN_MIRROR=
    fi
    PYPI_MIRROR=${PIP_INDEX_URL:-$(if_usable "$(pip3 config get global.index-url 2> /dev/null)" "$PYPI_PROBE")}
    NPM_MIRROR=${npm_config_registry:-${NPM_CONFIG_REGISTRY:-$(if_usable "$(cd "$WORK" && npm config get registry 2> /dev/null)" "$NPM_PROBE")}}
    alias=${CONDA_CHANNEL_ALIAS:-$(sed -nE "s/^channel_alias: *[\"']?([^\"' $(printf '\r')]+).*/\\1/p" "${CONDARC:-${HOME-}/.condarc}" 2> /dev/null || true)}
    CONDA_FORGE=${CONDA_FORGE:-$(if_usable "${alias:+${alias%/}/conda-forge}" "$CONDA_PROBE")}
}

# Prints the address of a mirror if it answers. One that needs a token from its tool's own files does not.
if_usable() { # URL PATH
    [[ -z $1 ]] || ! answers "${1%/}/$2" 2> /dev/null || echo "$1"
}

# Writes the files of sandbox/image/build/online. A proxy on the way may have a certificate that only this host trusts.
write_host_files() { # DIRECTORY
    local file setting plain=
    find_mirrors
    mkdir -p "$1"
    for file in "${SSL_CERT_FILE-}" /etc/ssl/certs/ca-certificates.crt /etc/pki/tls/certs/ca-bundle.crt /etc/ssl/cert.pem; do
        [[ -r $file ]] || continue
        cat "$file" > "$1/host.crt"
        break
    done
    # pip ignores an index without TLS unless it is told to trust it
    [[ ! $PYPI_MIRROR =~ ^http://([^/]*@)?([^/]+) ]] || plain=${BASH_REMATCH[2]}
    for setting in "PIP_INDEX_URL=$PYPI_MIRROR" "PIP_TRUSTED_HOST=$plain" \
        "UV_DEFAULT_INDEX=$PYPI_MIRROR" "npm_config_registry=$NPM_MIRROR" "CONDA_FORGE=$CONDA_FORGE"; do
        [[ -z ${setting#*=} ]] || printf 'export %s\n' "$setting" | sed "s/'/'\\\\''/g; s/=/='/; s/\$/'/"
    done > "$1/host.env"
}

# Downloads with curl or wget, and repeats after passing faults.
download() { # URL FILE [SECONDS]
    local seconds=${3:-600}
    if have curl; then
        curl -fsSL --retry 2 --retry-max-time "$seconds" --connect-timeout "$PROBE_SECONDS" -m "$seconds" -o "$2" "$1"
    else
        timeout "$seconds" wget -q -t 3 -T "$PROBE_SECONDS" -O "$2" "$1"
    fi
}

# Succeeds if a file is there, without downloading it. Without curl, nothing is known, and the build will tell.
answers() { # URL
    ! have curl || env "${PROXIES[@]}" curl -fsSL --range 0-0 --retry 2 --retry-max-time "$PROBE_SECONDS" -m "$PROBE_SECONDS" \
        -o /dev/null "$1"
}

# Prints a line for each source of the sandbox image that does not answer.
missing_sources() {
    local debian=${APT_ARCHIVE:-$DEBIAN_ARCHIVE} name setting url
    {
        while IFS='|' read -r name setting url; do
            {
                local reason
                reason=$(answers "$url" 2>&1) \
                    || echo "$name does not answer at ${url/:\/\/+([^\/])@/://} (${reason##*curl: }); $setting names a mirror"
            } &
        done << END
Debian's archive|DEBIAN_MIRROR|$debian/dists/$SUITE/InRelease
Debian's archive of backports|DEBIAN_MIRROR|$debian/dists/$SUITE-backports/InRelease
PyPI|PIP_INDEX_URL|$(url_or "$PYPI_MIRROR" https://pypi.org/simple)/$PYPI_PROBE
npm's registry|npm_config_registry|$(url_or "$NPM_MIRROR" https://registry.npmjs.org)/$NPM_PROBE
conda-forge|CONDA_FORGE|$(url_or "$CONDA_FORGE" https://conda.anaconda.org/conda-forge)/$CONDA_PROBE
END
    } | sort
}

url_or() { # URL DEFAULT
    local url=${1:-$2}
    echo "${url%/}"
}

# Ends the script now if the build would fail in some minutes. After an earlier build, the engine's cache may make up for a source.
probe_sources() {
    local missing
    find_mirrors
    missing=$(missing_sources)
    [[ $missing ]] || return 0
    image_exists "$SANDBOX_IMAGE" || die "the image $SANDBOX_IMAGE cannot be built: $missing"
    say "the build may fail: $missing"
}
