package consensus

import (
	"io"
	"os"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"
)

// residentFor is how long pages that were just read are assumed to stay in the page cache.
const residentFor = time.Second

// residentLog is a log store that brings its file into memory before each operation. bbolt reads the file through a
// mapping, and a goroutine that waits for a busy disk in a page fault stops the whole process, including its lease
// renewals. Even an idle leader reads its log every few seconds.
type residentLog struct {
	raft.LogStore
	path string

	mu     sync.Mutex
	locked []byte    // a mapping that pins the file's pages, or nil; guarded by mu
	loaded time.Time // guarded by mu
}

// load locks the file in memory, or reads it if RLIMIT_MEMLOCK is too low. It leaves the reporting of errors to the
// store, which it returns.
func (l *residentLog) load() raft.LogStore {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.loaded) < residentFor {
		return l.LogStore
	}
	if f, err := os.Open(l.path); err == nil {
		defer f.Close()
		if !l.pinLocked(f) {
			_, _ = io.Copy(io.Discard, f)
		}
	}
	l.loaded = time.Now()
	return l.LogStore
}

// pinLocked reports whether the whole file is locked in memory.
func (l *residentLog) pinLocked(f *os.File) bool {
	info, err := f.Stat()
	if err == nil && info.Size() != int64(len(l.locked)) {
		l.unpinLocked()
		l.locked, err = unix.Mmap(int(f.Fd()), 0, int(info.Size()), unix.PROT_READ, unix.MAP_SHARED|unix.MAP_LOCKED)
	}
	return err == nil
}

func (l *residentLog) unpinLocked() {
	_ = unix.Munmap(l.locked) // fails only if nothing is mapped
	l.locked = nil
}

// close releases the memory permanently.
func (l *residentLog) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.unpinLocked()
	l.path = ""
}

func (l *residentLog) FirstIndex() (uint64, error)             { return l.load().FirstIndex() }
func (l *residentLog) LastIndex() (uint64, error)              { return l.load().LastIndex() }
func (l *residentLog) GetLog(index uint64, to *raft.Log) error { return l.load().GetLog(index, to) }
func (l *residentLog) StoreLog(entry *raft.Log) error          { return l.load().StoreLog(entry) }
func (l *residentLog) StoreLogs(entries []*raft.Log) error     { return l.load().StoreLogs(entries) }
func (l *residentLog) DeleteRange(from, to uint64) error       { return l.load().DeleteRange(from, to) }
