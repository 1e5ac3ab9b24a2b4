#!/usr/bin/env bash
# Builds Quorun for other systems, and runs it in emulators. See --help.
set -euo pipefail

usage() {
    cat << 'END'
Usage: tests/platforms/cross.sh PROGRAM [windows | macos | arm64]...

PROGRAM is Quorun for this x86-64 Linux machine. It runs the cluster, which needs Docker, Python and Bash in the image of
sandboxes, and the port PORT (default: 18480) and the next one. Builds are not optimized, and go to target/cross.

  windows  builds the client, and runs its commands under Wine
           needs: rustup target x86_64-pc-windows-gnu; the packages gcc-mingw-w64-x86-64, wine and wine64
  macos    checks the client with clippy; nothing is linked or run
           needs: rustup target aarch64-apple-darwin
  arm64    builds the whole program, and runs a node and the client's commands under qemu
           needs: rustup target aarch64-unknown-linux-gnu; the packages gcc-aarch64-linux-gnu and qemu-user

Sandboxes are not emulated, so the arm64 node carries the x86-64 warden: QUORUN_WARDEN, or that of the last build in target.
END
}

if [[ ${1:--} == -* ]]; then
    usage
    exit
fi
program=$(realpath "$1")
shift
(($# > 0)) || set -- windows macos arm64
tree=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../..")
port=${PORT:-18480}
export CARGO_TARGET_DIR=$tree/target/cross CARGO_PROFILE_DEV_DEBUG=0 CARGO_INCREMENTAL=0
work=$(mktemp -d)
node=
passed=0
failed=0
trap 'stop_node; rm -rf "$work"' EXIT

cargo_for() { (cd "$tree" && nice cargo "$2" --locked --package quorun --target "$1" "${@:3}"); }

# start_node COMMAND...
start_node() {
    export QUORUN_URL=http://127.0.0.1:$port
    "$@" serve --id 1 --peers "1=127.0.0.1:$((port + 1))" --http "127.0.0.1:$port" --cluster "cross-$$" --log warn \
        --data "$(mktemp -d -p "$work")" &
    node=$!
    local deadline=$((SECONDS + 300))
    until "$program" health > /dev/null 2>&1; do
        ((SECONDS < deadline)) && kill -0 "$node" || exit 1
        sleep 1
    done
}

stop_node() {
    [[ -z $node ]] || { kill "$node" && wait "$node"; } || true
    node=
}

quorun() { timeout 300 "${client[@]}" "$@"; }

# expect CODE TEXT COMMAND...: the command exits with this code, and prints this text.
expect() {
    local output code=0
    output=$("${@:3}" 2>&1) || code=$?
    if [[ $code == "$1" && $output == *"$2"* ]]; then
        passed=$((passed + 1))
    else
        failed=$((failed + 1))
        printf 'FAILED: %s\nexpected %s and "%s", got %s and:\n%s\n' "${*:3}" "$1" "$2" "$code" "$output"
    fi
}

# Runs the commands of the client. The argument is its separator in paths.
check_client() {
    local s=$1
    cd "$(mktemp -d -p "$work")"
    mkdir -p lib class/ann/lib cases site/bin
    printf 'import sys\r\nprint("grüße", input())\r\nsys.exit(3)\r\n' > hello.py
    printf 'from lib.add import add\nprint(add(*map(int, input().split())))\n' | tee main.py > class/ann/main.py
    echo 'def add(a, b): return a + b' | tee lib/add.py > class/ann/lib/add.py
    echo 'print(0)' > class/bob.py
    printf '1 2\r\n' > cases/1.in
    printf '3\r\n' > cases/1.out
    expect 3 'grüße pipe' quorun run hello.py < <(echo pipe)
    expect 0 3 quorun run main.py "lib${s}add.py" < cases/1.in
    expect 1 '1 of 2 files accepted' quorun run --each --tests ".${s}cases" class
    printf %s 'mkdir plots; printf "a\n\377" > plots/one' > make.sh
    expect 0 "wrote out${s}plots" quorun run --output out make.sh
    expect 0 '' cmp out/plots/one <(printf 'a\n\377')

    local problem='"task_id":"a","prompt":"def f():\n","entry_point":"f","test":"def check(f): assert f() == 1"'
    printf '{%s,"completion":"    return %s"}\r\n' "$problem" 1 "$problem" 2 > samples.jsonl
    expect 0 0.5 quorun eval samples.jsonl
    printf '{"cut off' >> samples.jsonl.results.jsonl
    expect 0 0.5 quorun eval samples.jsonl

    cp -R "$tree/tests/problems/sum" lib
    expect 0 '' quorun problem push "lib${s}sum"
    expect 0 accepted quorun run --problem sum "lib${s}sum${s}submissions${s}accepted${s}sum.py"

    local call='{"name":"run_code","arguments":{"language":"python","code":"print(111 * 111)"}}'
    expect 0 12321 quorun mcp < <(printf '{"jsonrpc":"2.0","id":1,"method":"tools/call","params":%s}\r\n' "$call")

    session=$(quorun session create "lib${s}add.py")
    expect 0 '' quorun session run "$session" -c 'from lib.add import add'
    expect 0 4242 quorun session run "$session" -c 'print(add(4200, 42))'
    printf '#!/bin/sh\necho started\n' > site/bin/start
    chmod +x site/bin/start
    expect 0 '' quorun session cp ".${s}site" "$session:"
    expect 0 started quorun session exec "$session" site/bin/start
    expect 7 /home/user quorun session shell "$session" < <(echo 'cd; pwd; exit 7')
    expect 0 '' quorun session cp "$session:site" "copy$s"
    expect 0 '' diff -r site copy/site
}

check_windows_only() {
    expect 2 WSL quorun up
    expect 2 'needs Linux' quorun serve --id 1
    expect 1 'class\bob.py' quorun run --each --tests cases 'class\*.PY' hello.py
    mkdir -p home/.config/quorun
    echo 'wrong = 1' > home/.config/quorun/config.toml
    expect 2 config.toml wine cmd /c "set HOME=&& set USERPROFILE=home&& $(winepath -w "${client[1]}") jobs"
    cat > names.sh << 'END'
mkdir d; cd d; touch fine FINE '..\..\escaped' C:drive fine:stream NUL.txt dot.
END
    expect 125 'Windows does not allow its name' quorun run --output names names.sh
    expect 0 '' quorun session exec "$session" "$(< names.sh); ln -s fine link"
    expect 1 'skipped paths: 7' quorun session cp "$session:d" "names\\copy\\"
    expect 0 '' test -z "$(find names -type f ! -iname fine)" -a ! -e escaped
}

windows() {
    cargo_for x86_64-pc-windows-gnu build
    local built=$CARGO_TARGET_DIR/x86_64-pc-windows-gnu/debug
    export WINEPREFIX=$CARGO_TARGET_DIR/wine WINEDEBUG=-all WINEDLLOVERRIDES=mscoree,mshtml= LC_ALL=C.UTF-8
    if [[ $(wine --version 2> /dev/null) == wine-8.* ]]; then
        # Rust needs this function of Windows 10, which Wine 8 lacks.
        x86_64-w64-mingw32-gcc -shared -o "$built/bcryptprimitives.dll" -x c - -ladvapi32 << 'END'
char SystemFunction036(void *, unsigned long);
int ProcessPrng(void *data, unsigned long long length) { return SystemFunction036(data, length); }
END
    fi
    # Wine's services stay in the background, and must not inherit the pipes of a check.
    mkdir -p "$WINEPREFIX"
    wineserver -p60 || true
    wineboot --init > /dev/null 2>&1
    client=(wine "$built/quorun.exe")
    start_node "$program"
    check_client "\\"
    check_windows_only
}

macos() {
    # The C parts of ring and BLAKE3 need Apple's headers, and a check does not need these parts.
    # The flags of .cargo/config.toml would turn each error of a lint back into a warning.
    RUSTFLAGS='' CARGO_FEATURE_PURE=1 cargo_for aarch64-apple-darwin clippy \
        --config 'target.aarch64-apple-darwin.ring_core_0_17_14_.rustc-link-lib=[]' -- -D warnings
}

arm64() {
    QUORUN_WARDEN=${QUORUN_WARDEN:-$tree/target/warden/x86_64-unknown-linux-gnu/warden/quorun-warden} \
        CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=aarch64-linux-gnu-gcc cargo_for aarch64-unknown-linux-gnu build
    client=(qemu-aarch64 -L /usr/aarch64-linux-gnu "$CARGO_TARGET_DIR/aarch64-unknown-linux-gnu/debug/quorun")
    start_node "${client[@]}"
    check_client /
}

for system; do
    case $system in
        windows) windows ;;
        macos) macos ;;
        arm64) arm64 ;;
        *) usage >&2 && exit 2 ;;
    esac < /dev/null
    stop_node
done
echo "$passed of $((passed + failed)) checks passed"
((failed == 0))
