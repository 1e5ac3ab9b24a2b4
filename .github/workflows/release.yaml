# Publishes a tag to this repository's own releases and registry. For a pull request it does the same, but publishes nothing.
name: release
on:
  push:
    tags: ["v*"]
  pull_request:
permissions:
  contents: read
concurrency:
  group: release-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}
env:
  QUORUN_RELEASES: ${{ github.server_url }}/${{ github.repository }}/releases
  QUORUN_REGISTRY: ghcr.io/${{ github.repository }}
  IS_TAG: ${{ github.ref_type == 'tag' }}
defaults:
  run:
    shell: bash

jobs:
  test:
    uses: ./.github/workflows/test.yaml

  audit:
    uses: ./.github/workflows/audit.yaml

  linux:
    needs: [test, audit]
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 180
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: deploy/release.sh version ${TAG:+"$TAG"}
        env:
          TAG: ${{ github.ref_type == 'tag' && github.ref_name || '' }}
      - run: .github/free-disk.sh
      # The notices are those of this toolchain, which has the version of the one in the container.
      - uses: ./.github/actions/rust
      - run: deploy/release.sh program
      - run: deploy/release.sh images
      - run: deploy/release.sh jobs
      - run: deploy/check.sh target/portable/quorun package
      - run: deploy/release.sh packages
      # Only under the name of this architecture, which nothing pulls.
      - if: env.IS_TAG == 'true'
        run: |
          docker login --username "$GITHUB_ACTOR" --password-stdin ghcr.io <<< "$TOKEN"
          deploy/release.sh push
        env:
          TOKEN: ${{ github.token }}
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.runner }}
          path: target/assets

  client:
    strategy:
      matrix:
        runner: [macos-15, macos-15-intel, windows-2025]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: ./.github/actions/rust
      - run: deploy/release.sh client
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.runner }}
          path: target/assets

  publish:
    needs: [test, linux, client]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          path: target/assets
          merge-multiple: true
      - run: tests/scripts/notices.sh target/assets/*.{tar.gz,deb}
      - run: deploy/release.sh notes | tee target/notes.md
      - run: deploy/release.sh chart
      - run: deploy/release.sh clients
      - run: deploy/release.sh installer
      - if: env.IS_TAG == 'true'
        run: |
          docker login --username "$GITHUB_ACTOR" --password-stdin ghcr.io <<< "$TOKEN"
          deploy/release.sh manifests
        env:
          TOKEN: ${{ github.token }}
      - run: deploy/release.sh checksums
      - if: env.IS_TAG == 'true'
        run: gh release create "$GITHUB_REF_NAME" --verify-tag --notes-file target/notes.md target/assets/*
        env:
          GH_TOKEN: ${{ github.token }}
