# Publishes a tag to this repository's own releases and registry. For a pull request it does the same, but publishes nothing.
name: release
on:
  push:
    tags: ["v*"]
  pull_request:
permissions:
  contents: read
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

  linux:
    needs: test
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v7
      - run: deploy/release.sh version ${TAG:+"$TAG"}
        env:
          TAG: ${{ github.ref_type == 'tag' && github.ref_name || '' }}
      - run: .github/free-disk.sh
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
      - uses: actions/download-artifact@v8
        with:
          path: target/assets
          merge-multiple: true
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
        run: gh release create "$GITHUB_REF_NAME" --verify-tag --notes-file CHANGELOG.md target/assets/*
        env:
          GH_TOKEN: ${{ github.token }}
