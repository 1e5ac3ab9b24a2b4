#!/bin/bash
# Builds and runs testers that have their own main, and prints TAP with one test for each.
#
# Usage: quorun-tester FILE... [-- COMPILER_ARGUMENT_OR_SOURCE...]
#
# The submission runs in the tester's process, and can end it with 0. So a guard for each language writes to the file
# $QUORUN_ENDED which source has ended the program. A tester passes only if that is a file of the tests.
shopt -s globstar nullglob
harnesses=$QUORUN_HARNESSES root=${QUORUN_HARNESSES%/*} work=$(mktemp -d "$QUORUN_HARNESSES/tester.XXXXXX")
testers=() sources=() flags=()
export QUORUN_ENDED=$work/ended

is_test_file() { [[ $1 ]] && grep -qxF -e "$(realpath -m --relative-to="$root" -- "$1")" "$harnesses/test_files"; }

is_tester() {
    local other
    for other in "${testers[@]}"; do [[ ! $1 -ef $other ]] || return 0; done
    return 1
}

broken() {
    echo "# quorun: broken quorun-tester: $1"
    exit 2
}

# Sets `parts` to the sources that the arguments name, or else to these.
choose_parts() { # FILE...
    parts=()
    ((${#sources[@]} == 0)) || set -- "${sources[@]}"
    for source; do
        [[ $source == ./__quorun__/* ]] || is_tester "$source" || parts+=("$source")
    done
}

# Compiles a source in C or C++ once for all testers, and sets `object`.
compile() { # SOURCE
    local compiler=(g++ -std=gnu++20)
    [[ $1 != *.c ]] || compiler=(gcc -std=gnu17)
    object=$work/object${1//\//%}.o
    [[ -e $object ]] || "${compiler[@]}" -g1 "${directories[@]}" "${flags[@]}" -c -o "$object" "$1"
}

has_main() { nm "$object" | grep -q ' T main$'; }

run_native() { # TESTER
    local directories=() linked=() optional=() linker=gcc ended
    for directory in ./**/; do directories+=("-iquote$directory" "-idirafter$directory"); done
    [[ $1 == *.c ]] || linker=g++
    compile "$1" || return
    has_main || broken "$1 has no main"
    linked+=("$object")

    # A source of the tests can register tests, and must be linked. Of the others, an archive gives only the needed ones.
    choose_parts ./**/*.{c,cc,cpp,cxx}
    for source in "${parts[@]}"; do
        if ! compile "$source"; then
            ! is_test_file "$source" || return
        elif is_test_file "$source" && ! has_main; then
            linked+=("$object")
        else
            optional+=("$object")
        fi
    done
    rm -f "$work/parts.a"
    ar rcs "$work/parts.a" "${optional[@]}"

    # The first main wins, which is the tester's.
    gcc -c -o "$work/guard.o" "$harnesses/unit_tester.c"
    $linker -no-pie -Wl,--wrap=main,--wrap=exit,--allow-multiple-definition -o "$work/tester" \
        "${linked[@]}" "$work/guard.o" "$work/parts.a" "${flags[@]}" -lm || return
    "$work/tester" || return

    ended=$(< "$QUORUN_ENDED")
    if [[ $ended == 0x* ]]; then addr2line -e "$work/tester" "$ended" | sed 's/:[^:]*$//' > "$QUORUN_ENDED"; fi
}

run_java() { # TESTER
    local classes jars=(./**/*.jar) directories=(./**/) IFS=: compiler class
    classes=$(mktemp -d "$work/classes.XXXXXX")
    local path=$classes:/usr/share/java/junit-platform-console-standalone.jar:${jars[*]}
    compiler=(javac -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC -proc:none -d "$classes" -cp "$path" "${flags[@]}")

    # A source that this tester does not need may be unfinished.
    choose_parts ./**/*.java
    "${compiler[@]}" "$harnesses/UnitTester.java" "$1" "${parts[@]}" 2> /dev/null \
        || "${compiler[@]}" -sourcepath "${directories[*]}" "$harnesses/UnitTester.java" "$1" || return

    class=$(sed -nE 's/^\s*package\s+([[:alnum:]_.]+)\s*;.*/\1./p' "$1" | head -1)$(basename "$1" .java)
    java -ea -XX:+UseSerialGC -cp "$path" __quorun__.UnitTester "$class" "$1"
}

run() { # TESTER
    export QUORUN_TESTER=$1
    case $1 in
        *.py) python3 "$harnesses/unit_tester.py" "$1" ;;
        *.js | *.cjs | *.mjs) node --require "$harnesses/unit_tester.cjs" "$1" ;;
        *.c | *.cc | *.cpp | *.cxx) run_native "$1" ;;
        *.java) run_java "$1" ;;
        *) broken "$1 is not in Python, JavaScript, C, C++ or Java" ;;
    esac
}

while (($#)) && [[ $1 != -- ]]; do
    [[ -e $1 ]] || broken "the tests have no file $1"
    # A pattern can also match the submission's own testers.
    if is_test_file "$1"; then testers+=("$1"); fi
    shift
done
for argument in "${@:2}"; do
    if [[ $argument == [^-]*.@(c|cc|cpp|cxx|java) ]]; then sources+=("$argument"); else flags+=("$argument"); fi
done
((${#testers[@]})) || broken 'name the testers'

echo "1..${#testers[@]}"
printf '# test: %s\n' "${testers[@]}"
for tester in "${testers[@]}"; do
    : > "$QUORUN_ENDED"
    (run "$tester") &> "$work/output"
    code=$?
    head -c 16384 "$work/output" >&2

    if ((code == 0)) && is_test_file "$(< "$QUORUN_ENDED")"; then
        echo "ok - $tester"
        continue
    fi

    echo "not ok - $tester"
    if ((code == 0)); then echo '# | the submission ended the program before the tester did'; else echo "# | exit code $code"; fi
    tail -c 900 "$work/output" | grep -av bin/quorun-tester | sed 's/^/# | /'
done
