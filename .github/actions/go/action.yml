# Installs Go, restores the job's caches, and runs a command, by default as root.
name: go
description: Runs a command with Go and its caches
inputs:
  run:
    description: The command
    required: true
  cache:
    description: Name of the build cache; jobs that compile with different flags need different names
    required: true
  root:
    description: Whether to run as root, which network namespaces and mounts need
    default: "true"
runs:
  using: composite
  steps:
    - uses: actions/setup-go@v7
      id: go
      with:
        go-version: "1.27.x" # the latest patch release: govulncheck also checks the standard library
        check-latest: true
        cache: false # its single key would let only the first job save
    - uses: actions/cache@v6
      with:
        path: |
          ~/.cache/go-build
          ~/go/pkg/mod
        key: go-${{ runner.arch }}-${{ inputs.cache }}-${{ steps.go.outputs.go-version }}-${{ hashFiles('**/go.sum') }}
    - shell: bash
      env:
        COMMAND: ${{ inputs.run }}
        ROOT: ${{ inputs.root }}
      run: |
        # Cached test results do not show that the tests pass on this machine.
        go clean -testcache
        [ "$ROOT" = true ] || exec bash -ec "$COMMAND"
        # Root uses this user's caches, and hands them back so that they can be saved.
        cache="$(go env GOCACHE)" modules="$(go env GOMODCACHE)"
        mkdir -p "$cache" "$modules"
        trap 'sudo chown -R "$(id -u):$(id -g)" "$cache" "$modules"' EXIT
        sudo git config --system --add safe.directory "$GITHUB_WORKSPACE"
        sudo env "PATH=$PATH" "GOCACHE=$cache" "GOMODCACHE=$modules" LSNODE_CI_LACKS= bash -ec "$COMMAND"
