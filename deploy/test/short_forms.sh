# Says what a run without --long has left out.

declare -grA LEFT_TO_LONG=(
    [cluster]='the proof that chaos and simulation find planted bugs; chaos with every kind of fault;
  most rounds of chaos, overload, damage and random input;
  bodies of the worst shapes; the return of further resources; a lack of room at each write; a year of submissions'
    [sandbox]='repetitions without containers, in further languages and frameworks, and of the attacks in native
  sandboxes; a dead engine; grades in a backup; unit tests that hang for minutes; contests and forks without namespaces; all poor toolchains but one;
  slow comparisons with other tools; three benchmarks; the extra images; cgroup v2'
    [clients]='the adapters for agent benchmarks; slow comparisons with other systems; the generated TypeScript client; one revision of MCP;
  the guides of the last release; generated requests; most guides on native nodes'
    [deploy]='the Debian package, the archive and the Helm chart'
    [containerd]='the rehearsal of publishing'
)

# Writes the selected tests of a suite that the short form leaves out into a file that outlasts the run.
list_long_tests() { # SUITE
    mkdir -p target/nextest
    comm -13 <(selected_tests | sort) <(selected_tests --ignore-default-filter | sort) > "$(long_tests_file "$1")"
}

long_tests_file() { echo "target/nextest/left-out-of-$1.txt"; } # SUITE

name_long_parts() {
    local suite file
    [[ $TEST_PROFILE != long ]] || return 0
    for suite in "${TEST_SUITES[@]}"; do
        [[ ${LEFT_TO_LONG[$suite]-} ]] || continue
        printf '\n%s leaves to --long: %s\n' "$suite" "${LEFT_TO_LONG[$suite]}"
        file=$(long_tests_file "$suite")
        [[ ! -s $file ]] || printf '%s names its %d tests in Rust that have not run\n' "$file" "$(wc -l < "$file")"
    done
}
