package identity

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/sys/durable"
)

// ErrLocked is wrapped when another process is using the data directory.
var ErrLocked = errors.New("the data directory is in use")

// Lock is an exclusive lock on a data directory. The kernel releases it when the process exits for any
// reason. The lock file is never deleted.
type Lock struct {
	file *os.File
}

// Acquire locks a data directory, creating it if necessary. It does not block: if another process holds the
// lock, the error wraps [ErrLocked] and identifies the holder. The description argument identifies this
// process in the errors that other processes get.
func Acquire(dataDir, description string) (*Lock, error) {
	if err := durable.MkdirAll(dataDir); err != nil {
		return nil, err
	}
	path := filepath.Join(dataDir, "lock")
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("lock data directory: %w", err)
	}
	if err := flock(f, unix.LOCK_EX|unix.LOCK_NB); err != nil {
		err = lockError(f, dataDir, err)
		return nil, errors.Join(err, f.Close())
	}
	// The description in the lock file only appears in the error messages of other processes, so it is not
	// fsynced.
	text := fmt.Sprintf("pid %d: %s\n", os.Getpid(), strings.ReplaceAll(description, "\n", " "))
	if err := errors.Join(f.Truncate(0), writeAt(f, text)); err != nil {
		return nil, fmt.Errorf("lock data directory: %w", errors.Join(err, f.Close()))
	}
	return &Lock{file: f}, nil
}

// Release unlocks the data directory. It unlocks explicitly before closing the file, because a child
// process between fork and exec shares the descriptor and would keep the lock held.
func (l *Lock) Release() error {
	if err := errors.Join(flock(l.file, unix.LOCK_UN), l.file.Close()); err != nil {
		return fmt.Errorf("release data directory: %w", err)
	}
	return nil
}

func flock(f *os.File, how int) error {
	for {
		err := unix.Flock(int(f.Fd()), how)
		if !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

// lockError returns the error for a failed flock. If the lock is held, it includes the holder's description
// from the lock file.
func lockError(f *os.File, dataDir string, err error) error {
	if !errors.Is(err, unix.EWOULDBLOCK) {
		return fmt.Errorf("lock data directory %s: %w", dataDir, err)
	}
	text, _ := io.ReadAll(io.LimitReader(f, 4096))
	holder := cmp.Or(strings.TrimSpace(string(text)), "another process")
	return fmt.Errorf("lock data directory %s: %w by %s", dataDir, ErrLocked, holder)
}

func writeAt(f *os.File, text string) error {
	_, err := f.WriteAt([]byte(text), 0)
	return err
}
