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
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - run: deploy/release.sh version ${TAG:+"$TAG"}
        env:
          TAG: ${{ github.ref_type == 'tag' && github.ref_name || '' }}
      - if: env.IS_TAG == 'true'
        run: deploy/release.sh figures
      - run: .github/free-disk.sh
      # The notices are those of this toolchain, which has the version of the one in the container.
      - uses: ./.github/actions/rust
      - uses: ./.github/actions/node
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
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: ${{ matrix.runner }}
          path: target/assets

  client:
    strategy:
      fail-fast: false
      matrix:
        runner: [macos-15, macos-15-intel, windows-2025]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: ./.github/actions/rust
      - run: deploy/release.sh client
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with:
          name: ${{ matrix.runner }}
          path: target/assets

  # Waits for the command lines of macOS and Windows, but also runs if they have failed.
  publish:
    needs: [linux, client]
    if: ${{ !cancelled() && needs.linux.result == 'success' }}
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      attestations: write
      contents: write
      id-token: write
      packages: write
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - uses: ./.github/actions/node
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        with:
          path: target/assets
          merge-multiple: true
      - run: tests/scripts/notices.sh target/assets/{*-linux-*.tar.gz,*.deb}
      - run: .github/check-clients.sh | tee target/notes.md
      - run: deploy/release.sh notes | tee -a target/notes.md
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
      # This covers the images too, because release.txt has their digests. Most plans of GitHub attest only for public repositories.
      - if: env.IS_TAG == 'true' && !github.event.repository.private
        uses: actions/attest@1e69f48acb82d1966a394da916b4c1698aa569d6 # v4.2.2
        with:
          subject-path: target/assets/*
      - if: env.IS_TAG == 'true'
        run: gh release create "$GITHUB_REF_NAME" --verify-tag --notes-file target/notes.md target/assets/*
        env:
          GH_TOKEN: ${{ github.token }}
