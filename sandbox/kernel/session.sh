#!/bin/bash
# Beginning of the interpreter of a session in Bash. interpreter.py describes its files and pipes.
#
# Code can change options, PATH and IFS, and can give a function the name of any command. So this uses only built-in
# commands, and saves in a subshell in which it has undone such changes.

__folder=$3 __start=$PWD __back='' __status=0
# Code may open the descriptors up to 9.
# shellcheck disable=SC2034 # the loop in interpreter.py reads from __go
exec {__go}<&"$1" {__done}>&"$2" {__stdout}>&1
eval "exec $1<&- $2>&-"
set --

# Variables that are the same as at the start are not saved: another sandbox has its own HOME.
declare -A __first __special
for __name in $(compgen -v); do
    [[ $__name == BASH_* ]] || __first[$__name]=${!__name-}
done
for __name in __{back,done,first,folder,go,limits,line,name,names,once,options,special,start,status,stdout} _ BASH{,OPTS,PID} COMP_WORDBREAKS \
    DIRSTACK EPOCH{REALTIME,SECONDS} {E,}UID FUNCNAME GROUPS HISTCMD LINENO {OLD,}PWD PIPESTATUS PPID {S,}RANDOM SECONDS SHELLOPTS; do
    __special[$__name]=1
done
__limits=$(ulimit -a)

# Prints the commands that bring a new shell into the state of this one.
__state() {
    local __name __options
    __options=$(
        builtin shopt -p
        builtin set +o
    )
    [[ $- != *e* ]] || __options+=$'\nset -e'
    builtin set +eu
    builtin shopt -u xpg_echo
    builtin trap - DEBUG ERR RETURN
    IFS=$'\n' builtin read -r -d '' -a __names < <(builtin compgen -v)
    # The patterns of a function are read with the function.
    builtin echo 'shopt -s extglob'
    for __name in "${!__first[@]}"; do
        [[ -v $__name || -v __special[$__name] ]] || builtin echo "unset $__name"
    done
    for __name in "${__names[@]}"; do
        [[ -v __special[$__name] || $__name == BASH_* ]] && builtin continue
        [[ -v __first[$__name] && ${__first[$__name]} == "${!__name}" ]] || builtin declare -p "$__name"
    done
    if [[ $PWD == "$__start" || $PWD == "$__start"/* ]]; then
        builtin printf 'cd %q\n' ".${PWD#"$__start"}"
    else
        builtin printf 'cd %q\n' "$PWD"
    fi
    [[ ! -v OLDPWD ]] || builtin declare -p OLDPWD
    [[ ! -v BASH_REMATCH ]] || builtin declare -p BASH_REMATCH
    builtin umask -p
    IFS=$'\n' builtin read -r -d '' -a __names < <(builtin compgen -A function)
    for __name in "${__names[@]}"; do
        [[ $__name == __state || $__name == __save || $__name == __changes ]] || builtin declare -pf -- "$__name"
    done
    builtin alias -p
    builtin printf '%s\n' "$(< "$__folder/traps")"
    ((! $#)) || builtin echo 'builtin set --' "${@@Q}"
    builtin printf '%s\n' "$__options"
}

# Prints the names of what the state cannot have, one in each line.
__changes() {
    local __name
    for __name in 3 4 5 6 7 8 9; do
        [[ ! -e /proc/$$/fd/$__name ]] || builtin echo "descriptor $__name"
    done
    [[ /proc/$$/fd/1 -ef /proc/$$/fd/$__stdout ]] || builtin echo "descriptor 1"
    [[ $(builtin ulimit -a) == "$__limits" ]] || builtin echo ulimit
    ((${#DIRSTACK[@]} < 2)) || builtin echo DIRSTACK
}

__save() { # EXIT_CODE HAS_ENDED PARAMETER...
    builtin echo >&"$__done"
    [[ -z $__back ]] || builtin cd -- "$__back" || builtin :
    __back=
    (
        __state "${@:3}" >| "$__folder/state"
        __changes >| "$__folder/changed"
    ) || builtin :
    builtin echo "{\"code\": $1, \"ended\": $2, \"lost\": []}" >| "$__folder/about"
    builtin echo >&"$__done"
}
# Within a function, trap does not show all traps.
trap '{ __status=$?; builtin trap -p >| "$__folder/traps"; __save $__status true "$@"; } 2> /dev/null' EXIT
trap 'exit 130' INT
