package sqlitedb

import (
	"errors"
	"os"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// retained holds the unused descriptors of shared databases (see [Options.Shared]). They cannot be closed,
// because that would drop the POSIX locks of the application's connections. Like those locks, it is
// process-wide.
var retained struct {
	sync.Mutex
	files map[fileKey][]*os.File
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

// openFile opens path. For a shared database it reuses a retained descriptor if there is one.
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

// closeFile closes f. For a shared database it instead releases our locks on f and retains the descriptor.
func (db *DB) closeFile(f *os.File) error {
	if !db.shared {
		return f.Close()
	}
	err := sqlitefile.Unlock(f, 0, 0) // length 0 means the whole file
	st, statErr := f.Stat()
	if statErr != nil {
		return errors.Join(err, statErr) // leak the descriptor rather than drop the application's locks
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
