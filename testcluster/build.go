package testcluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/lsnode/lsnode/testcluster/program"
)

// Build builds the lsnode binary from the module in the given directory and returns its path. If LSNODE_BIN
// is set, Build returns that path instead.
func Build(ctx context.Context, module string) (string, error) {
	if path := os.Getenv("LSNODE_BIN"); path != "" {
		return filepath.Abs(path)
	}
	return program.Build(ctx, module, "./cmd/lsnode")
}

// BuildVersion builds an lsnode binary that reports the given version. Unlike [Build], it ignores
// LSNODE_BIN.
func BuildVersion(ctx context.Context, module, version string) (string, error) {
	return program.Build(ctx, module, "./cmd/lsnode", "-ldflags", "-X main.release="+version)
}

// LatestRelease is the commit from which a rolling upgrade works.
const LatestRelease = "8869f7c3"

// ErrNoCommit means that the Git history lacks a commit, as in a shallow clone.
var ErrNoCommit = errors.New("this clone does not have the commit")

// BuildCommit is like [BuildVersion] for a commit in the module's Git history. It unpacks the source into an empty directory.
func BuildCommit(ctx context.Context, module, commit, version, source string) (string, error) {
	out, err := exec.CommandContext(ctx, "sh", "-c", `git -C "$0" archive "$1" | tar -x -C "$2"`, module, commit, source).CombinedOutput()
	if _, statErr := os.Stat(filepath.Join(source, "go.mod")); statErr != nil {
		return "", fmt.Errorf("%w %s: %v: %s", ErrNoCommit, commit, err, out)
	}
	return BuildVersion(ctx, source, version)
}
