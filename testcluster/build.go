package testcluster

import (
	"context"
	"os"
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
