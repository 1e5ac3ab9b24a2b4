# Checks the dependencies and the workflows. release.yaml calls this for tags and pull requests.
name: audit
on:
  push:
    branches: [main]
  schedule:
    - cron: "43 4 * * *"
  workflow_call:
  workflow_dispatch:
permissions:
  contents: read

jobs:
  audit:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare-tests
      - run: deploy/audit.sh
