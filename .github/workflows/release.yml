# Publishes a release for each tag: the files that tools/release builds, and images for amd64 and
# arm64. Nothing is published unless all checks pass.
name: release
on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+*"]

permissions:
  contents: read

jobs:
  ci:
    uses: ./.github/workflows/ci.yml

  release:
    needs: ci
    permissions:
      contents: write
      packages: write
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-go@v7
        with:
          go-version: "1.27.x" # the latest patch release, which the checks have scanned
          check-latest: true
      - name: Install the compilers
        run: sudo apt-get update && sudo apt-get install -y gcc gcc-aarch64-linux-gnu libc6-dev-arm64-cross
      - name: Build
        run: go run -C tools/release . "$GITHUB_REF_NAME"
      - uses: docker/setup-buildx-action@v4
      - name: Publish
        env:
          GH_TOKEN: ${{ github.token }}
        run: .ci/publish
