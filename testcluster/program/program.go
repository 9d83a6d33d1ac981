// Package program builds the binaries that tests run. Each binary is built once for all test packages,
// because the go command caches linked executables under a hash of their inputs.
package program

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Build builds the main package pkg from the module directory, with extra "go build" flags, and returns the
// binary's path. The file is in the Go build cache and must not be modified.
func Build(ctx context.Context, module, pkg string, flags ...string) (string, error) {
	path, err := build(ctx, module, pkg, flags)
	if err != nil {
		return "", fmt.Errorf("build %s: %w", pkg, err)
	}
	return path, nil
}

func build(ctx context.Context, module, pkg string, flags []string) (string, error) {
	unlock, err := lock(ctx, module)
	if err != nil {
		return "", err
	}
	defer unlock()
	if err := trackInputs(ctx, module, pkg); err != nil {
		return "", err
	}
	// With "-exec echo", "go run" prints the binary's path instead of running it. If the binary is not cached
	// yet, that path is a temporary file, which "go run" deletes on exit. A second "go run" then prints the
	// path in the build cache.
	argv := slices.Concat([]string{"run", "-exec", "echo"}, ownTags(), flags, []string{pkg})
	for range 2 {
		out, err := goCommand(ctx, module, argv...)
		if err != nil {
			return "", err
		}
		path := strings.TrimSuffix(out, "\n")
		if _, err := os.Stat(path); err == nil {
			return path, nil
		}
	}
	return "", errors.New("the Go command doesn't keep what it has linked")
}

// ownTags returns the -tags flag that this process was built with, if any. Building the binary under test
// with the same tags gives it the same SQLite features as the test, and compiles SQLite only once.
func ownTags() []string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if s.Key == "-tags" {
				return []string{"-tags=" + s.Value}
			}
		}
	}
	return nil
}

// lock serializes builds in one module directory across processes, so that they do not compile and link the
// same code twice.
func lock(ctx context.Context, module string) (unlock func(), err error) {
	// Do not open the directory with package os. "go test" would record that access, and any change in the
	// directory would then invalidate its cached test results.
	dir, err := unix.Open(module, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", module, err)
	}
	for {
		err := unix.Flock(dir, unix.LOCK_EX|unix.LOCK_NB)
		if !errors.Is(err, unix.EWOULDBLOCK) && !errors.Is(err, unix.EINTR) {
			// Either the lock is held now, or locking is not possible here. Proceed in both cases: without the
			// lock, the only cost is duplicate work.
			return func() { unix.Close(dir) }, nil
		}
		select {
		case <-time.After(50 * time.Millisecond):
		case <-ctx.Done():
			unix.Close(dir)
			return nil, fmt.Errorf("wait for another build: %w", context.Cause(ctx))
		}
	}
}

// sources is a "go list" template that prints the inputs of each package in the main module: its directory
// and its embedded files, which may be in subdirectories.
const sources = `{{with .Module}}{{if .Main}}
{{$.Dir}}{{range $.EmbedFiles}}
{{$.Dir}}/{{.}}{{end}}{{end}}{{end}}`

// trackInputs opens the files and directories in module that pkg is built from. "go test" records opened
// files, and so invalidates its cached results when one of them changes.
func trackInputs(ctx context.Context, module, pkg string) error {
	paths, err := inputs(ctx, module, pkg)
	if err != nil {
		return err
	}
	for _, path := range paths {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		if err := f.Close(); err != nil {
			return err
		}
	}
	return nil
}

// inputs returns the files and directories in module that pkg is built from.
func inputs(ctx context.Context, module, pkg string) ([]string, error) {
	// Reading the VCS status fails in a clone that another user owns.
	out, err := goCommand(ctx, module, "list", "-buildvcs=false", "-deps", "-f", sources, pkg)
	if err != nil {
		return nil, err
	}
	// Every build depends on go.mod. For a package from another module, no other file matters, because go.mod
	// pins its version.
	paths := []string{filepath.Join(module, "go.mod")}
	for line := range strings.Lines(out) {
		if path := strings.TrimSuffix(line, "\n"); path != "" {
			paths = append(paths, path)
		}
	}
	return paths, nil
}

// goCommand runs the go command in dir and returns its standard output.
func goCommand(ctx context.Context, dir string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir = dir
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil {
		return "", fmt.Errorf("go %s: %w: %s", args[0], err, stderr.Bytes())
	}
	return stdout.String(), nil
}
