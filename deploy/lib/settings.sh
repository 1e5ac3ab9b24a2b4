# Reads and checks the settings of the local cluster.

# Prints a setting that read_settings has read.
setting() { # NAME
    local name=SETTING_$1
    printf '%s' "${!name-}"
}

# Names that a file of settings sets. awk ends the last line, which an editor may have left open.
names_in() { # FILE
    LC_ALL=C sed -nE $'1s/^\xef\xbb\xbf//; s/^[ \t]*(export[ \t]+)?([A-Za-z0-9_.-]+)[ \t\r]*([=:].*)?$/\\2/p' "$1" | awk 1
}

# Prints the names in .env and in the environment.
given_names() {
    [[ ! -f .env ]] || names_in .env
    awk 'BEGIN { for (name in ENVIRON) print name }'
}

# Succeeds if the environment or .env has a setting. Unlike read_settings, it needs no engine.
is_named() { # NAME
    [[ ${!1-} ]] || { [[ -f .env ]] && grep -qx "$1" <(names_in .env); }
}

# Prints the known name that another one was probably meant to be. A letter that is missing in it weighs less than a wrong one.
nearest() { # NAME KNOWN_NAMES
    printf '%s\n' "$@" | awk '
        NR == 1 { name = toupper($0); next }
        {
            for (j = 0; j <= length($0); j++) row[j] = j
            for (i = 1; i <= length(name); i++) {
                corner = row[0]
                row[0] = 2 * i
                for (j = 1; j <= length($0); j++) {
                    best = substr(name, i, 1) == substr($0, j, 1) ? corner : corner + 3
                    if (row[j] + 2 < best) best = row[j] + 2
                    if (row[j - 1] + 1 < best) best = row[j - 1] + 1
                    corner = row[j]
                    row[j] = best
                }
            }
            if (NR == 2 || row[length($0)] < least) { least = row[length($0)]; meant = $0 }
        }
        END { print meant }'
}

# Prints the names of the variables that the nodes get unchanged.
passed_settings() { sed -nE 's/^ *([A-Z][A-Z0-9_]+): *$/\1/p' ./*.y*ml; }

known_settings() {
    passed_settings
    grep -ohE '\$\{QUORUN_[A-Z0-9_]+' ./*.y*ml | cut -c 3-
    printf '%s\n' QUORUN_TOKEN QUORUN_TOKEN_FILE QUORUN_REGISTRY QUORUN_RELEASES QUORUN_PROGRAM QUORUN_EXECUTOR QUORUN_NATIVE_PATH
}

# Compose ignores a variable that no compose file mentions.
check_names() {
    local name known
    [[ ! -f .env || "$(head -c 2 .env | od -An -tx1 | tr -d ' ')" != @(fffe|feff) ]] || die ".env is UTF-16; save it as UTF-8"
    known=$(known_settings | grep ^QUORUN_)
    while IFS= read -r name; do
        # the variables of the command line `quorun` and of builds may be set for all programs
        if [[ $name == [Qq][Uu][Oo][Rr][Uu][Nn]_* ]] && ! grep -qxF -e "$name" <<< "$known" \
            && [[ ! $name =~ ^QUORUN_(URL|CA_FILE|CLIENT_CONFIG|WARDEN|OLD_BIN)$ ]]; then
            die "$name is not a setting of this deployment; did you mean $(nearest "$name" "$(sort -u <<< "$known")")?"
        fi
    done < <(given_names)
}

has_settings_file() { [[ -f .env || ${COMPOSE_ENV_FILES-} ]]; }

# Reads settings as compose does: a container prints what it was given.
read_settings() {
    local line names=(QUORUN_NODE_IMAGE QUORUN_DOCKER_SOCKET QUORUN_RUNTIME QUORUN_FILES QUORUN_TOKEN QUORUN_TOKEN_FILE
        QUORUN_HTTP_PORT_1 QUORUN_HTTP_PORT_2 QUORUN_HTTP_PORT_3 QUORUN_REGISTRY QUORUN_RELEASES QUORUN_PROGRAM)
    unset "${!SETTING_QUORUN_@}"
    if ! has_settings_file; then
        for line in "${names[@]}"; do
            printf -v "SETTING_$line" %s "${!line-}"
        done
        return
    fi
    require_compose
    prepare_base
    {
        printf 'services:\n  settings:\n    image: %s\n    network_mode: none\n' "$BASE"
        printf '    entrypoint: ["env", "-0"]\n    environment:\n'
        printf '      %s:\n' "${names[@]}"
    } | "${COMPOSE[@]}" -p "quorun-settings-$$" -f - run --rm -T settings > "$WORK/settings" 2> "$WORK/settings.log" \
        || die "compose cannot read the settings: $(tail -n 1 "$WORK/settings.log")"
    # docker-compose 1 goes on without such a line
    if grep 'could not parse' "$WORK/settings.log" >&2; then
        die "a line of .env is not NAME=VALUE"
    fi
    while IFS= read -r -d '' line; do
        [[ $line != QUORUN_* ]] || printf -v "SETTING_${line%%=*}" %s "${line#*=}"
    done < "$WORK/settings"
}

# Prints a setting of the environment or of .env, without compose. Fails for a value that only compose can read: one with
# variables, escapes or several lines.
plain_setting() { # NAME
    if [[ ${!1+set} || ! -f .env ]]; then
        printf '%s' "${!1-}"
        return
    fi
    local value single="^'([^']*)'[[:space:]]*(#.*)?\$" double='^"([^"$\]*)"[[:space:]]*(#.*)?$'
    value=$(LC_ALL=C sed -nE $'1s/^\xef\xbb\xbf//; s/^[ \t]*(export[ \t]+)?'"$1"$'[ \t]*[=:][ \t]*//p' .env | tail -n 1)
    if [[ $value =~ $single || $value =~ $double ]]; then
        printf '%s' "${BASH_REMATCH[1]}"
        return
    fi
    value=${value%%[[:space:]]#*}
    printf '%s' "${value%%+([[:space:]])}"
    [[ $value != [\"\']* && $value != *\$* ]]
}

# Reads settings for native nodes.
read_plain_settings() {
    local name value file
    [[ -z ${COMPOSE_ENV_FILES-} ]] || die "native nodes do not read COMPOSE_ENV_FILES; put their settings into .env"
    for file in *compose.override.y*ml; do
        [[ ! -e $file ]] || say "$file does not apply to native nodes"
    done
    if [[ -f .env ]] && LC_ALL=C grep -qvE $'^(\xef\xbb\xbf)?[ \t]*(#|\r?$|(export[ \t]+)?[A-Za-z0-9_.-]+[ \t\r]*([=:]|$))' .env; then
        die "a line of .env is not NAME=VALUE"
    fi

    unset "${!SETTING_QUORUN_@}"
    for name in $(known_settings | grep -xFf <(given_names)); do
        value=$(plain_setting "$name") \
            || die "$name in .env has a variable, an escape or an open quote, which native nodes do not read; write the value in single quotes"
        printf -v "SETTING_$name" %s "$value"
    done
}

# Gives the nodes the socket of Podman or of a rootless Docker. Other engines have theirs in the usual place, even if the
# client reaches it through another path, as with Docker Desktop.
find_socket() {
    local address
    address=$(engine_address)
    if [[ $address == unix://* ]] && ! is_named QUORUN_DOCKER_SOCKET \
        && { is_podman || [[ "$(docker info --format '{{.SecurityOptions}}')" == *rootless* ]]; }; then
        export QUORUN_DOCKER_SOCKET=${address#unix://}
    fi
}

# What the nodes are told to read has to be where they will find it; compose would make an empty directory, or a volume.
check_files() {
    local directory program
    directory=$(setting QUORUN_FILES)
    program=$(setting QUORUN_PROGRAM)
    if [[ $directory ]]; then
        [[ $directory == /* || $directory == ./* || $directory == ../* ]] \
            || die "QUORUN_FILES is \"$directory\"; a directory of this host begins with / or ./"
        [[ -d $directory ]] || die "QUORUN_FILES is \"$directory\", and there is no such directory"
    fi
    [[ -z $program || -f $program ]] || die "QUORUN_PROGRAM is \"$program\", and there is no such file"
}

check_engine_settings() {
    local socket runtime
    socket=$(setting QUORUN_DOCKER_SOCKET)
    runtime=$(setting QUORUN_RUNTIME)
    [[ -z $socket || -S $socket || ${DOCKER_HOST-} ]] \
        || die "QUORUN_DOCKER_SOCKET is \"$socket\", and there is no such socket"
    [[ -z $runtime ]] || docker info --format '{{range $name, $_ := .Runtimes}}{{println $name}}{{end}}' | grep -xF -e "$runtime" > /dev/null \
        || die "QUORUN_RUNTIME is \"$runtime\", which the Docker engine does not know (docker info lists its runtimes)"
}

http_port() { # NUMBER
    local port
    port=$(setting "QUORUN_HTTP_PORT_$1")
    echo "${port:-$((8079 + $1))}"
}

check_ports() {
    local number port taken=' '
    for number in 1 2 3; do
        port=$(http_port "$number")
        if [[ $taken == *" $port "* ]] \
            || { [[ "$(address_of "node$number")" != *":$port" ]] && (exec 3<> "/dev/tcp/127.0.0.1/$port") 2> /dev/null; }; then
            ! systemctl -q is-active quorun 2> /dev/null \
                || say "the unit quorun already runs a node, which needs only: $DEPLOY images"
            die "port $port is taken; set QUORUN_HTTP_PORT_$number to a free one"
        fi
        taken+="$port "
    done
}

# Prints which settings stand for the options that a node's message names.
name_settings() { # FILE
    local option name
    while read -r option; do
        name=QUORUN_$(tr a-z- A-Z_ <<< "${option#--}")
        ! grep -qxF "$name" <(passed_settings) || printf '; %s is %s here' "$option" "$name"
    done < <(grep -oE -e '--[a-z][a-z0-9-]+' "$1" | sort -u)
}

# Has the new program check its settings, files and data directory, as each node will find them.
check_nodes() {
    local node
    say "checking the settings"
    for node in node1 node2 node3; do
        if ! nodes check "$node" > "$WORK/check.log" 2>&1; then
            grep -v -e '^Creating ' -e '^$' "$WORK/check.log" >&2
            [[ $EXECUTOR == native ]] || ! grep -q 'GLIBC_.*not found' "$WORK/check.log" \
                || die "the program needs a newer C library than $BASE has; use that of a release, or run nodes without containers: QUORUN_EXECUTOR=native"
            ! grep -q 'cannot be guarded' "$WORK/check.log" \
                || refuse_native "Native nodes cannot run here, for the reason above, so nothing was changed"
            die "$node would not start with these settings, so nothing was changed$(name_settings "$WORK/check.log")"
        fi
    done
}

# The token that jobs are posted with, if one is named.
TOKEN=
find_token() {
    local file
    file=$(setting QUORUN_TOKEN_FILE)
    TOKEN=$(setting QUORUN_TOKEN)
    [[ -z $TOKEN && $file ]] || return 0
    # compose leaves the tilde of a value as it is
    [[ $file != \~/* ]] || file=$HOME/${file#??}
    [[ -r $file ]] || die "QUORUN_TOKEN_FILE is \"$file\", which cannot be read"
    read -r TOKEN < "$file" || true
    TOKEN=${TOKEN#$'\xef\xbb\xbf'}
    TOKEN=${TOKEN%$'\r'}
}
