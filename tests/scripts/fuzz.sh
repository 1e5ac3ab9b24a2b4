#!/usr/bin/env bash
# Fuzzes a parser with libFuzzer, which Debian has as libfuzzer-14-dev. Only the named crate is instrumented.
#
#   tests/scripts/fuzz.sh CRATE                          lists its parsers
#   tests/scripts/fuzz.sh CRATE PARSER [OPTION...]       fuzzes for ten minutes; the options are libFuzzer's
#
# target/fuzz/PARSER keeps the corpus, and the input that has violated a property.
set -euo pipefail
cd "$(dirname "$0")/../.."

crate=${1:?name a crate, such as quorun-problems}
library=${LIBFUZZER:-$(find /usr/lib/llvm-* -name libFuzzer.a -print -quit)}
coverage=(-Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-{level=4,inline-8bit-counters,pc-table,trace-compares})
program=$(cargo rustc -p "$crate" --lib --profile test --features quorun-fuzz/libfuzzer --message-format json-render-diagnostics \
    -- "${coverage[@]}" -Clink-arg="$library" -Clink-arg=-lstdc++ | jq -r 'select(.profile.test).executable')
if (($# == 1)); then
    "$program" --list | sed -n 's/.*::\(.*\)_survives_any_input: test$/\1/p'
    exit
fi

parser=$2
shift 2
export QUORUN_FUZZ=$PWD/target/fuzz/$parser
export QUORUN_FUZZ_OPTIONS="-max_total_time=600 -max_len=8192 -timeout=60 -rss_limit_mb=1024 -print_final_stats=1 $*"
# Some parsers sync the files that they write.
export TMPDIR=/dev/shm
exec env --block-signal=ALRM "$program" --nocapture "::${parser}_survives_any_input"
