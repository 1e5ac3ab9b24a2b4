# What builds download from: this machine's proxies, mirrors and certificates, and a check of each source.

# Seconds that a source may take to answer a probe.
readonly PROBE_SECONDS=10
readonly DEBIAN_ARCHIVE=http://deb.debian.org/debian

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

# Sets the mirrors that apt, pip, npm and conda use on this machine. Each is empty if there is none.
find_mirrors() {
    [[ -z ${MIRRORS_FOUND-} ]] || return 0
    MIRRORS_FOUND=1
    local alias
    DEBIAN_MIRROR=${DEBIAN_MIRROR:-$(find_archive "$SUITE" Debian || true)}
    # Debian's image has no certificates yet, and an image's history shows this address.
    [[ $DEBIAN_MIRROR == http://+([^@]) && $DEBIAN_MIRROR != "$DEBIAN_ARCHIVE" ]] || DEBIAN_MIRROR=
    PYPI_MIRROR=${PIP_INDEX_URL:-$(pip3 config get global.index-url 2> /dev/null || true)}
    NPM_MIRROR=$(cd "$WORK" && npm config get registry 2> /dev/null) || NPM_MIRROR=${npm_config_registry:-${NPM_CONFIG_REGISTRY-}}
    alias=${CONDA_CHANNEL_ALIAS:-$(sed -nE "s/^channel_alias: *[\"']?([^\"' $(printf '\r')]+).*/\\1/p" "${CONDARC:-${HOME-}/.condarc}" 2> /dev/null || true)}
    CONDA_FORGE=${CONDA_FORGE:-${alias:+${alias%/}/conda-forge}}
}

# Writes the files of sandbox/image/build/online. A proxy on the way may have a certificate that only this machine trusts.
write_host_files() { # FOLDER
    local file setting
    find_mirrors
    mkdir -p "$1"
    for file in "${SSL_CERT_FILE-}" /etc/ssl/certs/ca-certificates.crt /etc/pki/tls/certs/ca-bundle.crt /etc/ssl/cert.pem; do
        [[ -r $file ]] || continue
        cat "$file" > "$1/host.crt"
        break
    done
    for setting in "PIP_INDEX_URL=$PYPI_MIRROR" "UV_DEFAULT_INDEX=$PYPI_MIRROR" "npm_config_registry=$NPM_MIRROR" "CONDA_FORGE=$CONDA_FORGE"; do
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
    local debian=${DEBIAN_MIRROR:-$DEBIAN_ARCHIVE} name setting url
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
PyPI|PIP_INDEX_URL|$(url_or "$PYPI_MIRROR" https://pypi.org/simple)/py-rattler/
npm's registry|npm_config_registry|$(url_or "$NPM_MIRROR" https://registry.npmjs.org)/js-md5
conda-forge|CONDA_FORGE|$(url_or "$CONDA_FORGE" https://conda.anaconda.org/conda-forge)/noarch/repodata.json.zst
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
