package txlog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/txlog/internal/format"
	"github.com/lsnode/lsnode/walstream/txlog/internal/index"
)

// Log is a node's transaction log for all of its databases. Create one with [Open]. It is safe for
// concurrent use.
type Log struct {
	fs          fileSystem
	dir         string
	segmentSize int64
	logger      *slog.Logger
	synced      func(time.Duration)
	writeBehind func() bool

	puttingSince atomic.Pointer[time.Time] // when the running call of put began, or nil

	// Locks are acquired in this order: first a database's writer lock (see lockWriter), then Log.write,
	// Log.files and Log.mu.

	// write is held while appending to the newest segment file. It thus determines the order of entries in the
	// log.
	write struct {
		sync.Mutex
		// buf is a reused buffer that combines two log frames into one write. The first is a mark frame, which
		// records how far the log is durable. The second is the frame being appended.
		buf []byte
		// mark is the value of the last durability marker written. Such a marker is a log entry that tells
		// crash recovery how far the log had been synced.
		mark format.Location
		// count is the number of entries appended since the log was opened. Entries that only record sync
		// progress are not counted.
		count uint64
	}
	prealloc preallocator
	// files serializes these operations on segment files: syncing, writing a footer, rolling back an incomplete
	// transaction, deleting the oldest segment, and closing the log.
	files sync.Mutex
	// mu guards the in-memory state. It is never held during I/O on segment files.
	mu struct {
		sync.Mutex
		index   *index.Index
		segs    []*segment      // segments in order, without gaps; never empty; the last is being appended to
		durable format.Location // everything before this location is on disk
		failed  error
		dirty   map[string]struct{}       // databases with changes that are not durable yet
		streams map[string]format.Partial // partly written transactions, by database
		// notify holds the channels that Notify has returned, by database. Each is closed when a transaction of
		// that database is next appended, or when [Log.Void] or [Log.Base] discards its transactions.
		notify  map[string]chan struct{}
		tails   map[*Tail]struct{}
		writers map[string]*sync.Mutex // serializes appends per database
		// This batch collects the callers that are waiting for the next fsync. It is nil until one of them
		// requests that fsync.
		round *syncBatch
	}
	wakeSyncer chan struct{} // wakes syncLoop
	stop       context.CancelFunc
	done       chan struct{} // closed when syncLoop has exited
}

// Open opens the log in dir, creating the directory if necessary. The caller must ensure that only one process
// has the log open. Open truncates any incomplete write that a crash left at the end of the log, and makes
// everything that remains durable.
//
// If Open finds damage in data that is known to have been durable, it returns a [CorruptError] instead of
// truncating. It does not verify the records of segment files that end in a valid index (footer). Damage there
// is reported when the records are read.
func Open(dir string, o Options) (*Log, error) {
	o = o.withDefaults(dir)
	if err := makeDir(dir); err != nil {
		return nil, fmt.Errorf("open log: %w", err)
	}
	l := &Log{fs: o.fs, dir: dir, segmentSize: o.SegmentSize, logger: o.Logger, synced: o.Synced, writeBehind: o.WriteBehind}
	l.mu.index = index.New()
	l.mu.dirty = map[string]struct{}{}
	l.mu.streams = map[string]format.Partial{}
	l.mu.notify = map[string]chan struct{}{}
	l.mu.tails = map[*Tail]struct{}{}
	l.mu.writers = map[string]*sync.Mutex{}
	if err := l.recover(); err != nil {
		for _, s := range l.mu.segs {
			err = errors.Join(err, s.release())
		}
		return nil, fmt.Errorf("open log: %w", err)
	}
	ctx, stop := context.WithCancel(context.Background())
	l.stop, l.wakeSyncer, l.done = stop, make(chan struct{}, 1), make(chan struct{})
	go l.syncLoop(ctx)
	return l, nil
}

// makeDir creates dir and syncs its parent. It does nothing if dir exists.
func makeDir(dir string) error {
	if _, err := os.Stat(dir); err == nil {
		return nil
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return durable.SyncDir(filepath.Dir(dir))
}

// Close syncs the log and closes its files. Afterwards, appends, syncs and new iterations fail with
// [ErrClosed]. An iteration that has already started may run to its end.
func (l *Log) Close() error {
	err := l.Sync(context.Background())
	if errors.Is(err, ErrClosed) {
		return nil
	}
	l.write.Lock()
	defer l.write.Unlock()
	if err == nil {
		err = l.writeMark()
	}
	l.mu.Lock()
	closing := !errors.Is(l.mu.failed, ErrClosed)
	l.mu.failed = ErrClosed
	l.mu.Unlock()
	l.stop()
	<-l.done
	if !closing {
		return err
	}
	l.files.Lock()
	defer l.files.Unlock()
	if tail := l.mu.segs[len(l.mu.segs)-1]; err == nil && tail.preallocEnd > tail.end {
		err = tail.file.Truncate(tail.end)
	}
	// Reading segs without l.mu is safe, because every change to the slice requires l.write or l.files, and
	// both are held here.
	for _, s := range l.mu.segs {
		err = errors.Join(err, s.release())
	}
	if err != nil {
		return fmt.Errorf("close log: %w", err)
	}
	return nil
}

// Last returns the position at which the log of db ends, or zero if the log has nothing for db. The position
// may not be durable yet.
func (l *Log) Last(db string) walstream.Position {
	h, _ := l.LastHeader(db)
	return h.Post
}

// LastHeader returns the header of the last entry in the log of db, or false if there is none. The entry can be
// a transaction, an epoch change, or a new starting position set by [Log.Base].
func (l *Log) LastHeader(db string) (walstream.Header, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if st := l.mu.index.Get(db); st != nil && st.Last.Kind != 0 {
		return st.Last, true
	}
	return walstream.Header{}, false
}

// Durable returns the position up to which the log of a database is on disk.
func (l *Log) Durable(db string) walstream.Position {
	l.mu.Lock()
	defer l.mu.Unlock()
	if st := l.mu.index.Get(db); st != nil {
		return st.Durable
	}
	return walstream.Position{}
}

// Moves returns a counter that changes whenever the result of [Log.Durable] changes for any database. A
// caller that polls Durable can skip the poll while the counter stays the same. It must read the counter
// before calling Durable, so that no change is missed.
func (l *Log) Moves() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.index.Moves
}

// First returns the position before the oldest retained transaction of db. It is the earliest position that
// [Log.Since] accepts.
func (l *Log) First(db string) walstream.Position {
	l.mu.Lock()
	defer l.mu.Unlock()
	if st := l.mu.index.Get(db); st != nil {
		return st.Base.Post
	}
	return walstream.Position{}
}

// Databases returns the names of all databases that the log knows, sorted.
func (l *Log) Databases() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.index.Names()
}

// anyDatabase, passed to [Log.Notify], requests notification of a change to any database. It is not a valid
// database name.
const anyDatabase = ""

// Notify returns a channel that is closed at the next change to the log of db. Deleting old segments with
// [Log.Trim] does not count as a change. Call Notify before reading to the end of the log, so that no change is
// missed.
func (l *Log) Notify(db string) <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	ch := l.mu.notify[db]
	if ch == nil {
		ch = make(chan struct{})
		l.mu.notify[db] = ch
	}
	return ch
}

// changedLocked is called after an append has changed the log of db. It notes that db has unsynced data and
// that the current segment's footer needs an entry for db. It also wakes the callers of Notify.
func (l *Log) changedLocked(db string) {
	l.tailLocked().touched[db] = struct{}{}
	l.mu.dirty[db] = struct{}{}
	for _, name := range []string{db, anyDatabase} {
		if ch := l.mu.notify[name]; ch != nil {
			close(ch)
			delete(l.mu.notify, name)
		}
	}
}

func (l *Log) tailLocked() *segment { return l.mu.segs[len(l.mu.segs)-1] }

// fail puts the log into the failed state, in which it rejects all writes, and returns the first failure.
func (l *Log) fail(err error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.failed == nil {
		l.mu.failed = fmt.Errorf("%w: %w", ErrFailed, err)
		l.logger.Error("log has failed", "error", err)
	}
	return l.mu.failed
}

// lockWriter acquires the mutex that serializes changes to the log of db, and returns it for the caller to
// unlock.
func (l *Log) lockWriter(db string) *sync.Mutex {
	l.mu.Lock()
	w := l.mu.writers[db]
	if w == nil {
		w = new(sync.Mutex)
		l.mu.writers[db] = w
	}
	l.mu.Unlock()
	w.Lock()
	l.mu.Lock()
	current := l.mu.writers[db] == w
	l.mu.Unlock()
	if !current { // Forget has dropped this lock.
		w.Unlock()
		return l.lockWriter(db)
	}
	return w
}
