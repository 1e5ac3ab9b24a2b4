name: prepare-tests
description: Provides disk space, Rust, Node.js, micromamba and the caches. Jobs whose files are published use neither of the last two.
inputs:
  rust:
    description: The version for the action `rust`
    default: oldest
runs:
  using: composite
  steps:
    - shell: bash
      run: .github/free-disk.sh
    # Ubuntu denies namespaces to ordinary users, and the tests of native sandboxes would be skipped.
    - shell: bash
      run: sudo sysctl --ignore --write kernel.apparmor_restrict_unprivileged_userns=0
    - uses: ./.github/actions/rust
      with:
        version: ${{ inputs.rust }}
    - uses: ./.github/actions/node
    # With it, the scripts download their tools instead of compiling them.
    - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
      with:
        init-shell: none
    - id: cache
      shell: bash
      run: echo "name=$GITHUB_JOB-$RUNNER_ARCH-$(rustc --version | cut -d ' ' -f 2)" >> "$GITHUB_OUTPUT"
    # Only dependencies: cargo compiles the workspace again in each fresh checkout.
    - uses: actions/cache@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
      with:
        key: ${{ steps.cache.outputs.name }}-${{ hashFiles('Cargo.lock', 'Cargo.toml', '.cargo/config.toml', 'deploy/test/last_release.sh') }}
        path: |
          ~/.cache/pip
          ~/.cargo/registry
          ~/.npm
          target/CACHEDIR.TAG
          target/release-*/quorun
          target/*/build/*
          !target/*/build/quorun*
