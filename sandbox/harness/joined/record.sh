#!/bin/bash
# Stands between a program and its tests, and writes the record of the assertion.
unset -f exit return set local '[' :

# A file notes the check, because it may run in a subshell. The last status is kept.
quorun_checked() {
    local status=$?
    : >> "${quorun_box:?}/__quorun__/checked"
    return "$status"
}

# Takes the place of `exit` in the tests, and follows them.
quorun_exit() { # [STATUS]
    local status=${1-$?} kind='?'
    ((status || BASH_SUBSHELL)) && exit "$status"

    [[ ! -e $quorun_box/__quorun__/checked ]] || kind='='
    echo "$kind$(< "$quorun_box/__quorun__/proofs")" > "$quorun_box/__quorun__/records"
    exit 0
}
