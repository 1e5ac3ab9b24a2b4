# Decides where native nodes find their toolchains, and tells when these have changed.
#
# A node decides at its start what programs may read, so it needs a restart for a new toolchain.

# This script adds temporary directories to its own PATH.
readonly SHELL_PATH=$PATH
# Time limit of a tool that reports its version.
readonly VERSION_SECONDS=10
# Time for which a start waits until the nodes have tried their languages.
readonly TRIAL_SECONDS=30

# the nodes' PATH and LD_LIBRARY_PATH
TOOLCHAIN_PATH=
TOOLCHAIN_LIBRARY_PATH=
# what describe_toolchains has printed
TOOLCHAINS=

# Prints the commands of the standard languages, and those of test frameworks.
toolchain_commands() {
    sed -nE 's/^version_command = \["([^"]+)".*/\1/p' sandbox/image/languages.toml | sort -u
    printf '%s\n' javac mocha pytest
}

# Prints a comment with the path of each command and a checksum of its version. A shim keeps its path when its version changes.
describe_toolchains() {
    local name path option
    for name in $(toolchain_commands); do
        path=$(PATH=$TOOLCHAIN_PATH type -P "$name") || continue
        option=--version
        [[ $name != go ]] || option=version
        # as in the node, version managers must download nothing
        printf '# toolchain %q %s\n' "$(realpath "$path")" "$(timeout "$VERSION_SECONDS" env "PATH=$TOOLCHAIN_PATH" \
            "LD_LIBRARY_PATH=$TOOLCHAIN_LIBRARY_PATH" GOTOOLCHAIN=local MISE_NOT_FOUND_AUTO_INSTALL=false RUSTUP_AUTO_INSTALL=0 \
            LC_ALL=C "$path" "$option" < /dev/null 2> /dev/null 7>&- | cksum)"
    done
}

# Takes the search paths from the setting, or else from the cluster's last start, or else from this shell.
find_toolchains() {
    TOOLCHAIN_PATH=$(setting QUORUN_NATIVE_PATH)
    TOOLCHAIN_LIBRARY_PATH=${LD_LIBRARY_PATH-}
    if [[ $TOOLCHAIN_PATH ]]; then
        PATH=$TOOLCHAIN_PATH have setsid \
            || die "QUORUN_NATIVE_PATH is \"$TOOLCHAIN_PATH\", which lacks the system's commands; give a whole PATH, with /usr/bin"
    elif [[ -s $NATIVE/node1.env ]]; then
        TOOLCHAIN_PATH=$(exec_with "$NATIVE/node1.env" printenv PATH)
        TOOLCHAIN_LIBRARY_PATH=$(exec_with "$NATIVE/node1.env" printenv LD_LIBRARY_PATH) || true
    else
        TOOLCHAIN_PATH=$SHELL_PATH
    fi
    TOOLCHAINS=$(describe_toolchains)
}

# Names the commands that this shell has, and that the nodes lack or find elsewhere.
name_unused_toolchains() {
    local name in_shell in_nodes unused=()
    for name in $(toolchain_commands); do
        in_shell=$(PATH=$SHELL_PATH type -P "$name") || continue
        in_nodes=$(PATH=$TOOLCHAIN_PATH type -P "$name") || true
        # the Python of a virtual environment is a link to another one, so only the directories tell them apart
        [[ ${in_shell%/*} -ef ${in_nodes%/*} ]] || unused+=("$name")
    done
    ((${#unused[@]} > 0)) || return 0
    printf "\nThe nodes keep their own PATH, and do not use this shell's %s.\n" "${unused[*]}"
    echo "To give them this shell's PATH: QUORUN_NATIVE_PATH=\$PATH $DEPLOY up"
}

# Prints each language after one of the words works, fails and untried.
language_states() { # URL
    (
        unset "${!QUORUN_@}"
        QUORUN_TOKEN=$TOKEN timeout "$TRIAL_SECONDS" "$NATIVE/quorun" languages --url "$1" --client-config /dev/null 2> /dev/null
    ) | awk 'NR == 1 { next }
        $2 == "yes" || ($2 == "on" && $3 > 0) { print "works", $1; next }
        $2 == "no:" && $3 ~ /^(failed|disabled)/ { print "fails", $1; next }
        { print "untried", $1 }'
}

# Waits until the nodes have tried their languages, and prints the outcome.
show_languages() {
    local url states end=$((SECONDS + TRIAL_SECONDS))
    url=$(native_join_url node1)
    printf '\n'
    say "the cluster takes jobs, and tries its languages"
    while :; do
        if ! states=$(language_states "$url"); then
            say "the nodes do not list their languages; if they require an API token, set QUORUN_TOKEN or QUORUN_TOKEN_FILE"
            return
        fi
        [[ $states == *'untried '* && $SECONDS -lt $end ]] || break
        sleep 0.5
    done

    printf '\n'
    awk -v url="$url" '{ names[$1] = names[$1] " " $2 }
        END {
            print "Languages that work:" ("works" in names ? names["works"] : " none")
            if ("untried" in names) print "Still being tried:" names["untried"]
            if ("fails" in names) print "Not available:" names["fails"] "\nThe reason for each is at " url "/v1/languages/NAME"
        }' <<< "$states"
}
