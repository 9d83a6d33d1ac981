package dbfile

import (
	"context"
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/walstream/capture"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// RunningCapture publishes a database's capture to callers that must not wait for the content mutex. It is safe for
// concurrent use.
type RunningCapture struct {
	capture atomic.Pointer[capture.Capture]   // nil while none is running
	file    atomic.Pointer[sqlitedb.Identity] // the file that it reads, or nil
	reads   atomic.Pointer[readFlusher]       // belongs to the current or last capture

	mu sync.RWMutex // keeps capture from ending, and thus db's wal-index from being unmapped
	db *sqlitedb.DB
}

// set publishes the capture of a file, or withdraws it if c is nil.
func (r *RunningCapture) set(c *capture.Capture, file *sqlitedb.DB) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.db = file
	r.capture.Store(c)
	if c == nil {
		r.file.Store(nil)
	} else {
		r.file.Store(new(file.Identity()))
		r.reads.Store(&readFlusher{flush: r.flush})
	}
}

// Running reports whether this node is reading the database's commits from its WAL. It does not block.
func (r *RunningCapture) Running() bool { return r.capture.Load() != nil }

// ReadsFile reports whether this node is reading the database's commits from the given file, wherever that file is
// now. It does not block.
func (r *RunningCapture) ReadsFile(device, inode uint64) bool {
	id := r.file.Load()
	return id != nil && id.Device == device && id.Inode == inode
}

// WALModTime returns when the WAL that the capture reads was last modified. It returns the zero time if no capture is
// running.
func (r *RunningCapture) WALModTime() time.Time {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if !r.Running() {
		return time.Time{}
	}
	return modTime(r.db.Wal())
}

// ReplacedPath returns the path of the database, WAL or wal-index if another file has taken it, so that the running
// capture can miss commits. Otherwise it returns "". A file that is only missing hides no commit, because a new
// connection would have created it.
func (r *RunningCapture) ReplacedPath() string {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if !r.Running() {
		return ""
	}
	if hasOtherFile(r.db.Path(), r.db.Main()) {
		return r.db.Path()
	}
	for _, f := range []*os.File{r.db.Wal(), r.db.Shm()} {
		if hasOtherFile(f.Name(), f) {
			return f.Name()
		}
	}
	return ""
}

// hasOtherFile reports whether path exists, and is not known to be the open file f.
func hasOtherFile(path string, f *os.File) bool {
	atPath, err := os.Stat(path)
	if err != nil {
		return false
	}
	open, err := f.Stat()
	return err != nil || !os.SameFile(atPath, open)
}

// Activity is like [capture.Capture.Activity]. A database that is not being captured counts as active.
func (r *RunningCapture) Activity() capture.Activity {
	if c := r.capture.Load(); c != nil {
		return c.Activity()
	}
	return capture.Active
}

// Behind reports whether capture is running, and the WAL may have commits that it has not shipped. It does not block,
// and makes no system call.
func (r *RunningCapture) Behind() bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	c := r.capture.Load()
	if c == nil {
		return false
	}
	h, ok := r.db.Index().Header()
	return !ok || c.WALPosition() != r.db.WALPosition(h.Salt, h.MaxFrame, h.Cksum)
}

// CatchUp waits until the commits that readers have seen so far are shipped, for at most a second. While capture is
// stalled, it waits only briefly. The context should last for the primary's term.
func (r *RunningCapture) CatchUp(term context.Context) {
	if r.Behind() {
		r.reads.Load().await(term)
	}
}

// flush ships all commits. Without a capture, as during a shutdown, there are none. Unlike [Database.Flush], it
// does not take the content mutex, which Close holds while it waits for a long read's transaction.
func (r *RunningCapture) flush(ctx context.Context) error {
	for c := r.capture.Load(); c != nil; c = r.capture.Load() {
		if _, err := c.Flush(ctx); !errors.Is(err, capture.ErrRewritten) || !backoff.Sleep(ctx, capturePollInterval) {
			return ignore(err, capture.ErrNotResumed) // capture was closed concurrently
		}
	}
	return nil
}
