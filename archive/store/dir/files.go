package dir

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path"
	"strings"
	"syscall"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/internal/filelayout"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/durable"
)

// sweep removes old temporary files left by crashed writers.
func sweep(root *os.Root) error {
	entries, err := fs.ReadDir(root.FS(), tempDir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if !filelayout.Abandoned(e.Name()) {
			continue
		}
		if err := root.Remove(path.Join(tempDir, e.Name())); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// lock takes a file lock that covers all keys with the same first path segment as key. It excludes other
// writers in any process, until unlock is called or this process exits. Its holder may remove the lock file.
func (w *writeOp) lock(ctx context.Context, key string) (unlock func() error, err error) {
	first, _, nested := strings.Cut(key, "/")
	// A key without a slash normally gets its own lock file, which is never removed. The store's self-test,
	// store.Check, uses a new key on every run. Give all those keys one lock file, so that lock files do not
	// pile up.
	if !nested && strings.HasPrefix(first, store.CheckKeyPrefix) {
		first = strings.TrimSuffix(store.CheckKeyPrefix, "-")
	}
	f, err := w.root.OpenFile(path.Join(lockDir, first), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, classify(err)
	}
	for retry := (backoff.Backoff{Min: time.Millisecond, Max: 20 * time.Millisecond}); ; {
		// Poll, because a blocking flock could not be canceled through ctx.
		locked, err := durable.Flock(f, false)
		if locked && !w.isLockFile(f, first) {
			if err := unlockAndClose(f); err != nil {
				return nil, err
			}
			return w.lock(ctx, key)
		}
		if locked {
			return func() error { return unlockAndClose(f) }, nil
		}
		if err != nil {
			return nil, errors.Join(err, f.Close())
		}
		if wait := retry.Next(); !backoff.Sleep(ctx, wait/2+rand.N(wait)) {
			return nil, errors.Join(fmt.Errorf("lock %s: %w", f.Name(), context.Cause(ctx)), f.Close())
		}
	}
}

// isLockFile reports whether f is still the lock file of a top-level name. If that cannot be determined, it is.
func (w *writeOp) isLockFile(f *os.File, name string) bool {
	open, err := f.Stat()
	named, nerr := w.root.Stat(path.Join(lockDir, name))
	return !errors.Is(nerr, fs.ErrNotExist) && (err != nil || nerr != nil || os.SameFile(open, named))
}

// mkdirAll creates dir and any missing parents, making each durable before creating the next.
func (w *writeOp) mkdirAll(dir string) error {
	if dir == "." {
		return nil
	}
	info, err := w.root.Stat(dir)
	if err == nil && info.IsDir() {
		return nil
	}
	if err == nil {
		return fmt.Errorf("create directory %s: %w", dir, syscall.ENOTDIR)
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return classify(err)
	}
	if err := w.mkdirAll(parent(dir)); err != nil {
		return err
	}
	if err := w.root.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return classify(err)
	}
	return w.sync(parent(dir))
}

// sync makes the entries of a directory durable.
func (w *writeOp) sync(dir string) error {
	f, err := w.root.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// contextReader is a reader that fails once its context is canceled.
type contextReader struct {
	ctx context.Context
	r   io.Reader
}

func (r *contextReader) Read(p []byte) (int, error) {
	if err := context.Cause(r.ctx); err != nil {
		return 0, err
	}
	return r.r.Read(p)
}
