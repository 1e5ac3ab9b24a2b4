# Builds a draft release from a tag. The repository needs the variables QUORUN_REGISTRY (HOST/PATH)
# and REGISTRY_USER, and the secret REGISTRY_PASSWORD.
name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
env:
  QUORUN_REGISTRY: ${{ vars.QUORUN_REGISTRY }}
  REGISTRY_USER: ${{ vars.REGISTRY_USER }}

jobs:
  build:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    steps:
      - uses: actions/checkout@v4
      - run: deploy/release.sh version "$GITHUB_REF_NAME"
      - run: docker login --username "$REGISTRY_USER" --password-stdin "${QUORUN_REGISTRY%%/*}" <<< "$PASSWORD"
        env:
          PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
      - run: deploy/release.sh program
      - run: deploy/check.sh target/portable/quorun package
      - run: deploy/release.sh packages
      - run: deploy/release.sh images
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.runner }}
          path: target/dist

  publish:
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v4
      - uses: actions/download-artifact@v4
        with:
          path: target/dist
          merge-multiple: true
      - run: docker login --username "$REGISTRY_USER" --password-stdin "${QUORUN_REGISTRY%%/*}" <<< "$PASSWORD"
        env:
          PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
      - run: deploy/release.sh manifests
      - run: deploy/release.sh chart
      - run: deploy/release.sh clients
      - run: deploy/release.sh checksums
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes-file CHANGELOG.md target/dist/*
        env:
          GH_TOKEN: ${{ github.token }}
