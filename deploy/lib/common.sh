# shellcheck disable=SC2034 # not every script uses every constant
# Messages, ports, root and Debian's packages. Scripts that source this file run at the top of the
# tree, and set WORK to a temporary directory.
#
# All but the tests and the release also run on macOS, with Bash 3.2 and BSD's tools.

shopt -s extglob
# before 4.4, an empty array counts as unset
((BASH_VERSINFO[0] * 100 + BASH_VERSINFO[1] >= 404)) || set +u

# the engine and iptables live where an ordinary user's PATH may not lead
PATH="$PATH:/usr/local/sbin:/usr/sbin:/sbin"

readonly BASE=debian:trixie-slim
VERSION=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml | head -n 1)
SANDBOX_IMAGE=$(sed -n 's/^image = "\(.*\)"/\1/p' sandbox/image/languages.toml | head -n 1)
PYTHON_IMAGE=${SANDBOX_IMAGE/sandbox/base}
# This image gets the engine's socket. No registry can ever have a name below .invalid.
NODE_IMAGE=quorun.invalid/node:$VERSION
NATIVE_IMAGE=quorun.invalid/native:$VERSION

# The name of the script in messages, and its command. INSTALLED_QUORUN is the path of a program that runs its own copy of
# deploy.sh (node/quorun/src/up.rs).
SCRIPT=${0##*/}
DEPLOY=./deploy.sh
[[ -z ${INSTALLED_QUORUN-} ]] || SCRIPT=quorun DEPLOY=quorun

say() { printf '==> %3d s  %s\n' "$SECONDS" "$*"; }

die() {
    printf '%s: %s\n' "$SCRIPT" "$*" >&2
    exit 1
}

misuse() {
    printf '%s: %s (see --help)\n' "$SCRIPT" "$*" >&2
    exit 2
}

# Says how to get what --install-engine installs: with the running command if it has that option, else with this one.
install_remedy() { # COMMAND
    if [[ ${CAN_INSTALL-} ]]; then
        echo "run again with --install-engine"
    else
        echo "run $DEPLOY $1 --install-engine"
    fi
}

have() { command -v "$1" > /dev/null 2>&1; }

is_linux() { [[ "$(uname -s)" == Linux ]]; }

# Prints the architecture by the name that Docker and Debian use.
architecture() { uname -m | sed 's/x86_64/amd64/; s/aarch64/arm64/'; }

if ! have timeout; then
    timeout() { # [--foreground] SECONDS COMMAND...
        [[ $1 != --foreground ]] || shift
        perl -e '
            my $seconds = shift;
            my $child = fork // exit 125;
            $child or exec { $ARGV[0] } @ARGV or exit 127;
            $SIG{ALRM} = sub { kill "TERM", $child; exit 124 };
            alarm $seconds;
            waitpid $child, 0;
            exit($? & 127 ? 128 + ($? & 127) : $? >> 8)' "$@"
    }
fi

SHA256=(sha256sum)
have sha256sum || SHA256=(shasum -a 256)

at_most() { # A B: A is not a later version than B
    [[ "$(printf '%s\n%s\n' "$1" "$2" | sort -V | head -n 1)" == "$1" ]]
}

# Prints the oldest version of glibc with which a program runs.
needed_glibc() { objdump -T "$1" | sed -nE 's/.*GLIBC_([0-9.]+).*/\1/p' | sort -V | tail -n 1; }

# Prints different ports on which nothing answers, below those that the kernel hands out.
free_ports() { # NUMBER
    local port=$((20000 + RANDOM % 12000)) left
    for ((left = $1; left > 0; port++)); do
        if ! (exec 3<> "/dev/tcp/127.0.0.1/$port") 2> /dev/null; then
            echo "$port"
            left=$((left - 1))
        fi
    done
}

# At a terminal, sudo may ask for the password.
can_be_root() { ((EUID == 0)) || { have sudo && { sudo -n true 2> /dev/null || { [[ -t 0 ]] && sudo -v; }; }; }; }

as_root() {
    if ((EUID == 0)); then
        "$@"
    else
        sudo -n "$@"
    fi
}

remove_work() {
    local mount
    if is_linux; then
        # an interrupted bootstrap leaves mounts
        awk -v under="$WORK/" 'index($2, under) == 1 { print $2 }' /proc/mounts 2> /dev/null | sort -r \
            | while read -r mount; do as_root umount -l "$mount"; done
        rm -rf --one-file-system "$WORK" 2> /dev/null || as_root rm -rf --one-file-system "$WORK"
    else
        rm -rf "$WORK"
    fi
}

# Steps that run side by side take turns: apt does not wait for the locks of its lists and its cache.
lock_apt() {
    exec 9> "$WORK/apt.lock"
    flock 9
}

apt_update() (
    lock_apt
    [[ ! -e $WORK/apt-updated ]] || return 0
    have apt-get || die "cannot install anything: this host has no apt-get"
    can_be_root || die "cannot install anything: run as root, or as a user who may use sudo"
    logged "$WORK/apt-update.log" as_root apt-get -o DPkg::Lock::Timeout=300 -o Acquire::Retries=3 update \
        || die "apt-get update failed; what it said is above"
    : > "$WORK/apt-updated"
)

apt_install() ( # PACKAGE...
    apt_update || exit
    lock_apt
    say "installing $*"
    logged "$WORK/apt-install.log" as_root env DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 \
        apt-get -o DPkg::Lock::Timeout=300 -o Acquire::Retries=3 install -y --no-install-recommends "$@" 9>&- \
        || die "apt-get install $* failed; what it said is above"
)

# apt-cache succeeds also for a name that other packages only mention.
packaged() { [[ "$(apt-cache show "$1" 2> /dev/null)" == Package:* ]]; }

# Runs a talkative command and shows what it said only if it fails.
logged() { # LOG COMMAND...
    local log=$1
    shift
    "$@" > "$log" 2>&1 < /dev/null && return
    tail -n 40 "$log" >&2
    return 1
}
