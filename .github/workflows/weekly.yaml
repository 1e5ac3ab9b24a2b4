# Runs all tests at their full size on the program as it is published, the tests of other platforms, and the short ones on arm64.
name: weekly
on:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:
permissions:
  contents: read
defaults:
  run:
    shell: bash

jobs:
  program:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: .github/free-disk.sh
      - run: deploy/release.sh program
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: program
          path: target/portable
          retention-days: 7

  # GitHub ends a job after six hours, so each suite has its own.
  long:
    needs: program
    strategy:
      fail-fast: false
      matrix:
        suite: [quick, cluster, sandbox, clients, deploy, containerd, upgrade]
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prepare-tests
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: program
          path: target/portable
      # An artifact keeps no modes.
      - run: chmod +x target/portable/*
      - run: ./deploy.sh test --install-engine --long --suite ${{ matrix.suite }}
        env:
          QUORUN_BIN: ${{ github.workspace }}/target/portable/quorun
          QUORUN_TEST_WARDEN: ${{ github.workspace }}/target/portable/quorun-warden

  platform:
    needs: program
    strategy:
      fail-fast: false
      matrix:
        include:
          - { platform: gvisor, runner: ubuntu-24.04 }
          - { platform: kubernetes, runner: ubuntu-24.04 }
          - { platform: native_pods, runner: ubuntu-24.04 }
          # Ubuntu 24.04 packages Podman 4.9, which cannot change a container's limits.
          - { platform: podman, runner: ubuntu-26.04 }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prepare-tests
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          name: program
          path: target/portable
      - run: chmod +x target/portable/*
      - run: .github/test-platform.sh ${{ matrix.platform }}

  arm64:
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prepare-tests
      - run: .ci/run
      - run: tests/smoke/smoke.py target/release/quorun
