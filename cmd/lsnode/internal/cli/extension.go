//go:build linux && cgo

package cli

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"

	"github.com/lsnode/lsnode/internal/optional/extension/native"
	"github.com/lsnode/lsnode/internal/sys/durable"
)

type extensionCmd struct {
	jsonFlag
	Output string `short:"o" help:"Output file. Default: a file in the user's cache directory." placeholder:"FILE"`
}

// Run implements "lsnode extension". It writes the SQLite extension to a file and prints the file's path: bare
// for use in scripts, or as JSON with --json.
func (c *extensionCmd) Run(a *app) error {
	path, err := c.path()
	if err != nil {
		return err
	}
	// The default file name differs for each version of the extension, so an existing file of that name is
	// reused. A file given with -o is always rewritten.
	if _, err := os.Stat(path); err != nil || c.Output != "" {
		built, err := native.Load(a.ctx)
		if err != nil {
			return err
		}
		// Replace the file atomically, so that applications that have loaded the old file are unaffected.
		if err := durable.Replace(path, built); err != nil {
			return fmt.Errorf("write extension: %w", err)
		}
		if err := os.Chmod(path, 0o644); err != nil {
			return fmt.Errorf("write extension: %w", err)
		}
	}
	return c.showLine(a, map[string]string{"path": path}, path)
}

// path returns the absolute output path. Without -o, the file goes into the directory "lsnode" in the
// user's cache directory, which is created if needed.
func (c *extensionCmd) path() (string, error) {
	if c.Output != "" {
		return filepath.Abs(c.Output)
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", errors.New("write extension: this user has no cache directory; pass -o FILE")
	}
	dir := filepath.Join(cache, "lsnode")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", fmt.Errorf("write extension: %w", err)
	}
	return filepath.Join(dir, native.BuiltName(runtime.GOARCH)), nil
}
