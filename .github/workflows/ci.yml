# Runs all checks on pushes and pull requests. The release workflow calls it for tags.
name: ci
on:
  push:
    branches: ["**"]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  ci:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # the upgrade tests build released commits
          persist-credentials: false
      - uses: actions/setup-go@v5
        with:
          go-version: "1.26.x" # the latest patch release: govulncheck also checks the standard library
          check-latest: true
      # Without root, the tests that need network namespaces or mounts are skipped.
      - name: Check
        run: |
          sudo git config --system --add safe.directory "$GITHUB_WORKSPACE"
          sudo env "PATH=$PATH" .ci/run
