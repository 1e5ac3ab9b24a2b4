# Runs the suites that test.yaml leaves out, when the log, the ledger or the peer protocol changes.
name: upgrade
on:
  pull_request:
    paths: ["node/consensus/**", "node/ledger/**", "node/storage/**", "proto/**"]
  workflow_dispatch:
permissions:
  contents: read

jobs:
  upgrade:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prepare-tests
      - run: ./deploy.sh test --install-engine --suite containerd,upgrade
