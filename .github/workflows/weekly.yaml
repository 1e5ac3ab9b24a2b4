# Runs all tests at their full size on the program as it is published, and the short ones on arm64.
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
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: .github/free-disk.sh
      - run: deploy/release.sh program
      - uses: actions/upload-artifact@v7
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
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prepare-tests
      - uses: actions/download-artifact@v8
        with:
          name: program
          path: target/portable
      # An artifact keeps no modes.
      - run: chmod +x target/portable/*
      - run: ./deploy.sh test --install-engine --long --suite ${{ matrix.suite }}
        env:
          QUORUN_BIN: ${{ github.workspace }}/target/portable/quorun
          QUORUN_TEST_WARDEN: ${{ github.workspace }}/target/portable/quorun-warden

  arm64:
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prepare-tests
      - run: .ci/run
      - run: ./deploy.sh test --install-engine --strict --suite clients,deploy
      - run: tests/smoke/smoke.py target/release/quorun
