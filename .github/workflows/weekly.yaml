# Runs the suites that .ci/run leaves out: each week, and when the log, the ledger or the peer protocol changes.
name: weekly
on:
  schedule:
    - cron: "17 3 * * 1"
  pull_request:
    paths: ["node/consensus/**", "node/ledger/**", "node/storage/**", "proto/**"]
  workflow_dispatch:
permissions:
  contents: read

jobs:
  suites:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          persist-credentials: false
      - run: .github/free-disk.sh
      - run: rustup update stable --no-self-update
      - run: ./deploy.sh test --install-engine --suite containerd,upgrade
