# The sources of the last release, from the history of git.

# A cluster of this commit can be upgraded while it runs, and the examples of its guides must still work.
readonly LAST_RELEASE=b9e747039f52ab8bb83019b80970014eba96534d
# shellcheck disable=SC2034 # the scripts that source this file use it
readonly NO_LAST_RELEASE="the history of this tree lacks the last release, $LAST_RELEASE; run git fetch --unshallow"

has_last_release() { git cat-file -e "$LAST_RELEASE^{commit}" 2> /dev/null; }

unpack_last_release() { # DIRECTORY
    mkdir -p "$1"
    git archive "$LAST_RELEASE" | tar -x -C "$1"
}
