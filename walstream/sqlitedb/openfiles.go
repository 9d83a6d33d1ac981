package sqlitedb

import (
	"errors"
	"os"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// retained holds file descriptors that are kept for reuse instead of being closed. An application in this
// process may have the same files open, and any close would drop its POSIX locks.
//
// The variable is global because those locks belong to the whole process.
var retained struct {
	sync.Mutex
	files  map[fileKey][]*os.File
	leaked []*os.File // never reused; see leak
}

// leak keeps files open until the process exits. Dropping the last reference is not enough, because the garbage
// collector closes an unreachable file.
func leak(files ...*os.File) {
	retained.Lock()
	defer retained.Unlock()
	retained.leaked = append(retained.leaked, files...)
}

// fileKey identifies a file independently of its name.
type fileKey struct{ device, inode uint64 }

func keyOf(st os.FileInfo) (key fileKey, ok bool) {
	sys, ok := st.Sys().(*syscall.Stat_t)
	if !ok {
		return fileKey{}, false
	}
	return fileKey{device: uint64(sys.Dev), inode: sys.Ino}, true
}

// openFile opens path. With [Options.Shared], it reuses a descriptor that an earlier DB left open, if there
// is one. A reused descriptor keeps the name that it was first opened with, so its Name may differ from path.
func (db *DB) openFile(path string) (*os.File, error) {
	if st, err := os.Stat(path); err == nil && db.shared {
		retained.Lock()
		defer retained.Unlock()
		if key, ok := keyOf(st); ok && len(retained.files[key]) > 0 {
			files := retained.files[key]
			if retained.files[key] = files[1:]; len(files) == 1 {
				delete(retained.files, key)
			}
			return files[0], nil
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
	retained.Lock()
	defer retained.Unlock()
	if key, ok := keyOf(st); ok {
		if retained.files == nil {
			retained.files = map[fileKey][]*os.File{}
		}
		retained.files[key] = append(retained.files[key], f)
	}
	return err
}
