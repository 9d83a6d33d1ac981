// Package retained holds descriptors of database files that must not be closed yet. An application in this process may
// have the same files open, and closing any descriptor of a file would drop the application's POSIX locks on it.
//
// The state is global because those locks belong to the whole process.
package retained

import (
	"os"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

var (
	mu    sync.Mutex
	files = map[fileKey][]*os.File{}
)

// fileKey identifies a file independently of its name.
type fileKey struct{ device, inode uint64 }

func keyOf(st os.FileInfo) fileKey {
	sys := st.Sys().(*syscall.Stat_t)
	return fileKey{device: uint64(sys.Dev), inode: sys.Ino}
}

// Put stores f, a descriptor of the file st, for reuse. It must hold no locks.
func Put(st os.FileInfo, f *os.File) {
	mu.Lock()
	defer mu.Unlock()
	key := keyOf(st)
	files[key] = append(files[key], f)
}

// Take removes and returns a stored descriptor of the file st, or nil if there is none.
func Take(st os.FileInfo) *os.File {
	mu.Lock()
	defer mu.Unlock()
	key := keyOf(st)
	all := files[key]
	if len(all) == 0 {
		return nil
	}
	if files[key] = all[1:]; len(all) == 1 {
		delete(files, key)
	}
	return all[0]
}

// CloseDeleted closes the descriptors of files that are deleted and not locked, which frees their disk space. No new
// connection can open such a file, and a connection in WAL mode locks the database and its -shm until it closes.
func CloseDeleted() {
	mu.Lock()
	defer mu.Unlock()
	for key, all := range files {
		var st unix.Stat_t
		fd, lock := all[0].Fd(), unix.Flock_t{Type: unix.F_WRLCK} // covers the whole file
		if unix.Fstat(int(fd), &st) != nil || st.Nlink > 0 ||
			unix.FcntlFlock(fd, unix.F_OFD_GETLK, &lock) != nil || lock.Type != unix.F_UNLCK {
			continue
		}
		for _, f := range all {
			_ = f.Close() // a deleted file has no data to lose
		}
		delete(files, key)
	}
}
