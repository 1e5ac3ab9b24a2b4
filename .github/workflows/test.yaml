# Runs the tests as an ordinary user, with cgroup v2 and AppArmor. release.yaml calls this for tags and pull requests.
name: test
on:
  push:
    branches: [main]
  workflow_call:
  workflow_dispatch:
permissions:
  contents: read
defaults:
  run:
    shell: bash

jobs:
  test:
    name: ${{ matrix.runner }}
    strategy:
      fail-fast: false
      matrix:
        include:
          # what a user runs on a current machine
          - runner: ubuntu-24.04
            rust: stable
            containerd: true
            command: ./deploy.sh test && ./deploy.sh test --install-engine --suite lint,cluster,sandbox,clients,deploy
          # the strict run
          - runner: ubuntu-24.04-arm
            rust: oldest
            containerd: false
            command: .ci/run
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          persist-credentials: false
      - run: .github/free-disk.sh
      - name: Select the image store
        run: |
          settings=$(sudo cat /etc/docker/daemon.json 2> /dev/null || echo '{}')
          jq --argjson on "$CONTAINERD" '.features["containerd-snapshotter"] = $on' <<< "$settings" | sudo tee /etc/docker/daemon.json
          sudo systemctl restart docker
          docker info --format '{{json .DriverStatus}}' | jq -e --argjson on "$CONTAINERD" 'tostring | contains("io.containerd") == $on'
        env:
          CONTAINERD: ${{ matrix.containerd }}
      - name: Select Rust
        run: |
          [[ $RUST != oldest ]] || RUST=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
          rustup toolchain install "$RUST" --profile minimal --component clippy,rustfmt --no-self-update
          rustup default "$RUST"
        env:
          RUST: ${{ matrix.rust }}
      - run: ${{ matrix.command }}
      - run: tests/smoke/smoke.py target/release/quorun
