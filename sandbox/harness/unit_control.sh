#!/bin/bash
# Examines test files without a submission. The first argument names a function below. Each finding is a line:
#
#     # quorun: broken REASON       a mistake that no submission can mend
#     # quorun: library NAME        something that is not installed, and that no submission is meant to bring
#     # quorun: missing KIND NAME   something that is not there, and may be a part of the submission
files=() flags=() harnesses=$PWD/__quorun__

# Runs a check as the compile step, whose limits it needs. It always fails, so that no program is started.
as_compiler() { # FUNCTION FILE... -- WORD_OF_THE_COMPILE_COMMAND...
    local function=$1
    while shift && [[ $1 != -- ]]; do files+=("$1"); done
    while shift && (($#)); do
        if [[ $1 == -o ]]; then shift; else flags+=("$1"); fi
    done
    ((${#files[@]} == 0)) || "$function" >&2
    exit 1
}

# Checks sources and looks for programs, and then runs the tests themselves.
before_tests() { # PYTHON SOURCE_OR_PROGRAM... -- COMMAND...
    local python=$1 scripts=()
    while shift && [[ $1 != -- ]]; do
        case $1 in
            *.py) scripts+=("$1") ;;
            *.java) files+=("$1") ;;
            *) command -v "$1" > /dev/null || echo "# quorun: missing program $1" ;;
        esac
    done
    flags=(javac -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC)
    ((${#files[@]} == 0)) || parse_java
    ((${#scripts[@]} == 0)) || "$python" "$harnesses/unit_imports.py" "${scripts[@]}" 2> /dev/null
    exec "${@:2}"
}

# Turns a compiler's first error into a finding. A tool can also fail for other reasons, so the error must name a line.
first_error() { grep -am 1 -E '^[^:]+:[0-9]+(:[0-9]+)?: error' | sed 's/^/# quorun: broken /'; }

check_go() {
    gofmt -e "${files[@]}" 2>&1 > /dev/null | sed -E 's/:[0-9]+: /&error: /' | first_error

    # Without a go.mod of the tests, the submission can name the module.
    local module=solution finding='missing go'
    [[ ! -e go.mod ]] || module=$(sed -nE 's/^module\s+"?([^"[:space:]]+).*/\1/p' go.mod) finding=library
    GO111MODULE=off go list -e -f '{{range .TestImports}}{{println .}}{{end}}{{range .XTestImports}}{{println .}}{{end}}' ./... \
        | sort -u | while read -r name; do
        [[ ! $name || $name/ == "$module"/* || -d /usr/share/gocode/src/$name ]] || grep -qs '=> *\.' go.mod \
            || GO111MODULE=off go list "$name" &> /dev/null || go list "$name" &> /dev/null || echo "# quorun: $finding $name"
    done
}

parse_java() { "${flags[@]}" -XDshould-stop.ifError=PARSE -XDshould-stop.ifNoError=PARSE "${files[@]}" 2>&1 | first_error; }

# The compiler's own messages name the packages that do not exist.
check_java() {
    parse_java
    "${flags[@]}" -Xmaxerrs 1000 -d "$harnesses/classes" "${files[@]}" 2>&1 | grep -aA 1 'error: package .* does not exist'
}

check_rust() {
    find_missing_crates
    for file in "${files[@]}"; do parse_rust "$file" | first_error; done
}

# Builds the tests against an empty library.
find_missing_crates() {
    local printed crates
    [[ -e Cargo.toml ]] || printf '[package]\nname = "solution"\nedition = "2021"\n' > Cargo.toml
    mkdir -p src && touch src/lib.rs
    printed=$(cargo check -q --offline '--test=*' --keep-going --message-format=short 2>&1)
    sed -nE 's/^error: no matching package named .([[:alnum:]_-]+). found.*/# quorun: library \1/p' <<< "$printed"

    # Behind a glob import of the submission, any name can be one of its modules.
    crates=$(sed -nE 's/^name\s*=\s*"(.*)".*/\1/p' Cargo.toml | tr - _ | paste -sd '|')
    grep -qzE "use ($crates)::[^;]*\\*|#\\[path|include!" "${files[@]}" \
        || sed -nE 's/^tests\/.*(unlinked crate|undeclared crate or module|find crate for) .(\w+).*/# quorun: library \2/p' <<< "$printed"
}

# What an attribute leaves out is only parsed.
parse_rust() { # FILE
    local printed errors
    sed -i '1s/^/#![cfg(any())]/' "$1"
    for edition in 2024 2021 2015; do
        printed=$(rustc --edition $edition --crate-name tests --crate-type lib --emit metadata --error-format short "$1" 2>&1) && return
        [[ $edition == 2015 ]] || errors=$printed
    done
    echo "$errors"
}

# Prints each error of esbuild as one line.
esbuild_errors() { # OPTION...
    esbuild --log-level=error --log-limit=0 --color=false --outdir="$harnesses/checked" "$@" "${files[@]}" 2>&1 \
        | sed -nE '/\[ERROR\]/{N;N;s/.*\[ERROR\] (.*)\n\n *(.*):$/\2: error: \1/p}'
}

# Prints the packages that the files name and Node cannot find. Comments are skipped, but without a parser.
missing_packages() {
    node -e '
        for (const file of process.argv.slice(1)) {
            const code = fs.readFileSync(file, "utf8").replace(/^\s*\/\/.*|^\s*\/\*[^]*?\*\//gm, "");
            for (const [, name] of code.matchAll(/\b(?:require\(|import\(?|from)\s*["\x27]([\w@][\w@/.-]*)["\x27]/g)) {
                try {
                    require("module").createRequire(path.resolve(file)).resolve(name);
                } catch (error) {
                    if (error.code === "MODULE_NOT_FOUND") console.log("# quorun: missing node", name);
                }
            }
        }' -- "${files[@]}"
}

check_script() {
    if ! command -v esbuild > /dev/null; then
        missing_packages
        return
    fi
    esbuild_errors | first_error
    esbuild_errors --bundle --platform=node --format=esm \
        | sed -nE '/node_modules\//d; s/.*Could not resolve "([^.\/#][^"]*)".*/# quorun: missing node \1/p'
}

check_ruby() {
    for file in "${files[@]}"; do
        printed=$(ruby -W0 -c "$file" 2>&1) || grep -am 1 -E ':[0-9]+:' <<< "$printed" | sed 's/^/# quorun: broken /'
    done
    sed -nE "s/^require[ (]+['\"](\\w[[:alnum:]_\\/-]*)['\"]\\)?\\s*\$/\\1/p" "${files[@]}" | sort -u | while read -r name; do
        ruby -e 'require ARGV[0]; exit!(0)' "$name" 2>&1 | grep -qF "such file -- $name " && echo "# quorun: missing ruby $name"
    done
}

check_c() {
    while IFS= read -r -d '' directory; do flags+=("-iquote$directory"); done < <(find . -type d -print0)

    # Without -I, the compiler looks for a <header> only in the system's directories.
    "${flags[@]}" -M -MG "${files[@]}" 2> /dev/null | tr ' ' '\n' | grep -E '^\w.*[^:]$' | sort -u | while read -r name; do
        if [[ -e $name ]]; then
            continue
        elif [[ ${flags[*]} != *\ -@(I|isystem)* ]] && grep -qF "<$name>" "${files[@]}"; then
            echo "# quorun: library $name"
        else
            echo "# quorun: missing header $name"
        fi
    done

    # C cannot be parsed without its declarations, so this leaves out a file that needs a header of the submission.
    # Such a header can have the name of one of the system.
    flags+=("-iquote$harnesses/absent")
    grep -rhaoP --exclude-dir=__quorun__ '#\s*include\s*"(?!gtest/|gmock/|catch2/|doctest)\K[\w-]+(/[\w-]+)*(\.\w+)?(?=")' . \
        | while IFS= read -r name; do install -D /dev/stdin "$harnesses/absent/$name" <<< '#error'; done
    for file in "${files[@]}"; do
        # The submission chooses the dialect, so the tests may be written in another.
        ! "${flags[@]}" -M "$file" &> /dev/null \
            || "${flags[@]}" -std=gnu17 -std=gnu++20 -fsyntax-only "$file" &> /dev/null \
            || "${flags[@]}" -std=gnu2x -std=gnu++23 -fsyntax-only "$file" &> /dev/null \
            || "${flags[@]}" -fsyntax-only "$file" 2>&1 | first_error
    done
}

"$@"
