# Runs the suites that take too long for a pull request.
name: nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  suite:
    name: ${{ matrix.step }}
    strategy:
      fail-fast: false
      matrix:
        step: [long-data, long-node, long-processes, long-suites, long-modules, long-servers, lives, chaos, flaky, flaky-loaded]
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the upgrade tests build released commits
          persist-credentials: false
      - uses: ./.github/actions/go
        with:
          run: .ci/run ${{ matrix.step }}
          cache: ${{ matrix.step }}
