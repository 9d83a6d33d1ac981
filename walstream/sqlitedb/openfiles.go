package sqlitedb

import (
	"errors"
	"os"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/sys/retained"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

var leaked struct {
	sync.Mutex
	files []*os.File
}

// leak keeps files open until the process exits. Dropping the last reference is not enough, because the garbage
// collector closes an unreachable file.
func leak(files ...*os.File) {
	leaked.Lock()
	defer leaked.Unlock()
	leaked.files = append(leaked.files, files...)
}

// openFile opens path. With [Options.Shared], it reuses a descriptor that an earlier DB left open, if there
// is one. A reused descriptor keeps the name that it was first opened with, so its Name may differ from path.
func (db *DB) openFile(path string) (*os.File, error) {
	if db.shared {
		if st, err := os.Stat(path); err == nil {
			if f := retained.Take(st); f != nil {
				return f, nil
			}
		}
	}
	return os.OpenFile(path, os.O_RDWR|unix.O_CLOEXEC, 0)
}

// closeFile closes f. With [Options.Shared], closing would drop the application's POSIX locks, so it only
// releases our locks on f and keeps the descriptor for reuse.
func (db *DB) closeFile(f *os.File) error {
	if !db.shared {
		return f.Close()
	}
	err := sqlitefile.Unlock(f, 0, 0) // length 0 means the whole file
	st, statErr := f.Stat()
	if statErr != nil {
		// Without an inode number, f cannot be saved for reuse. Leak it, because closing it would drop the
		// application's POSIX locks.
		leak(f)
		return errors.Join(err, statErr)
	}
	retained.Put(st, f)
	return err
}
