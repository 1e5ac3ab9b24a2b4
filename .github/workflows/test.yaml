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
    name: ${{ matrix.rust }} Rust
    strategy:
      fail-fast: false
      matrix:
        include:
          # what a user runs on a current machine
          - rust: stable
            containerd: true
            command: ./deploy.sh test && ./deploy.sh test --install-engine --suite lint,cluster,sandbox,clients,deploy
          # the strict run
          - rust: oldest
            containerd: false
            command: .ci/run
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prepare-tests
        with:
          rust: ${{ matrix.rust }}
      - name: Select the image store
        run: |
          settings=$(sudo cat /etc/docker/daemon.json 2> /dev/null || echo '{}')
          jq --argjson on "$CONTAINERD" '.features["containerd-snapshotter"] = $on' <<< "$settings" | sudo tee /etc/docker/daemon.json
          sudo systemctl restart docker
          docker info --format '{{json .DriverStatus}}' | jq -e --argjson on "$CONTAINERD" 'tostring | contains("io.containerd") == $on'
        env:
          CONTAINERD: ${{ matrix.containerd }}
      - run: ${{ matrix.command }}
      - run: tests/smoke/smoke.py target/release/quorun

  # The suites that .ci/run leaves out. Code for mixed versions is in most crates, so no filter of paths applies.
  upgrade:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prepare-tests
      - run: ./deploy.sh test --install-engine --suite containerd,upgrade

  # The types of the C library differ between the architectures, and with them the warnings.
  lint-arm64:
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 60
    env:
      RUSTFLAGS: --deny=warnings
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare-tests
      - run: cargo clippy --locked --workspace --all-targets
      # --all-targets leaves this one out
      - run: cargo clippy --locked --workspace --test integration
