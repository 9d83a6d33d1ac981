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

// fileKey identifies a file independently of its name, and a descriptor's access mode.
type fileKey struct {
	device, inode uint64
	access        int // os.O_RDONLY or os.O_RDWR
}

func keyOf(st os.FileInfo, access int) fileKey {
	sys := st.Sys().(*syscall.Stat_t)
	return fileKey{device: uint64(sys.Dev), inode: sys.Ino, access: access}
}

// Open returns a stored descriptor of the file at path, or else opens the file. It does not follow a symbolic link.
// access is os.O_RDONLY or os.O_RDWR.
func Open(path string, access int) (*os.File, error) {
	if st, err := os.Lstat(path); err == nil {
		if f := take(keyOf(st, access)); f != nil {
			return f, nil
		}
	}
	return os.OpenFile(path, access|unix.O_NOFOLLOW, 0)
}

// Keep stores a result of [Open] for reuse. It must hold no locks.
func Keep(f *os.File, access int) {
	var key fileKey // matches no file, but keeps the garbage collector from closing f
	if st, err := f.Stat(); err == nil {
		key = keyOf(st, access)
	}
	put(key, f)
}

// Put stores f, a writable descriptor of the file st, for reuse. It must hold no locks.
func Put(st os.FileInfo, f *os.File) { put(keyOf(st, os.O_RDWR), f) }

func put(key fileKey, f *os.File) {
	mu.Lock()
	defer mu.Unlock()
	files[key] = append(files[key], f)
}

// Take removes and returns a stored writable descriptor of the file st, or nil if there is none.
func Take(st os.FileInfo) *os.File { return take(keyOf(st, os.O_RDWR)) }

func take(key fileKey) *os.File {
	mu.Lock()
	defer mu.Unlock()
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
