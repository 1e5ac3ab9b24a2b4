name: rust
description: Selects the toolchain
inputs:
  version:
    description: A toolchain of rustup, or `oldest` for the rust-version of Cargo.toml
    default: oldest
runs:
  using: composite
  steps:
    - shell: bash
      run: |
        [[ $RUST != oldest ]] || RUST=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
        rustup toolchain install "$RUST" --profile minimal --component clippy,rustfmt --no-self-update
        rustup default "$RUST"
      env:
        RUST: ${{ inputs.version }}
