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
          go-version: "1.26.x" # the latest patch release, which the checks have scanned
          check-latest: true
      - name: Install the compilers
        run: sudo apt-get update && sudo apt-get install -y gcc gcc-aarch64-linux-gnu libc6-dev-arm64-cross
      - name: Build
        run: go run -C tools/release . "$GITHUB_REF_NAME"
      - name: Publish the files
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          flags=(--verify-tag --generate-notes)
          case "$GITHUB_REF_NAME" in *-*) flags+=(--prerelease) ;; esac
          find dist -maxdepth 1 -type f -print0 | xargs -0 gh release create "$GITHUB_REF_NAME" "${flags[@]}"
      - uses: docker/setup-buildx-action@v4
      - name: Publish the images
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          image="ghcr.io/${GITHUB_REPOSITORY,,}"
          echo "$GH_TOKEN" | docker login ghcr.io -u "$GITHUB_ACTOR" --password-stdin
          tags=(-t "$image:${GITHUB_REF_NAME#v}")
          case "$GITHUB_REF_NAME" in *-*) ;; *) tags+=(-t "$image:latest") ;; esac
          docker buildx build --push --platform linux/amd64,linux/arm64 -f deploy/release.Dockerfile "${tags[@]}" dist/image
