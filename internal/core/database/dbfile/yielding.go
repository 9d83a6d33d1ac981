package dbfile

import (
	"context"
	"errors"
	"time"

	"github.com/lsnode/lsnode/internal/sys/vtime"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

const (
	// yieldPoll is how often an open snapshot checks for a checkpoint that waits for it.
	yieldPoll = 25 * time.Millisecond
	// maxSavedBytes limits the pages that one snapshot keeps in memory. Beyond that, checkpoints wait as for any reader.
	maxSavedBytes = 64 << 20
)

// yieldingSnapshot is a snapshot of the primary's database that gives way to the application's checkpoints.
//
// A FULL, RESTART or TRUNCATE checkpoint holds the write lock while it waits for readers, so a long snapshot would make
// all writers fail. The snapshot therefore moves to a newer read transaction, and keeps in memory its own images of the
// pages that have changed in between.
type yieldingSnapshot struct {
	db    *sqlitedb.DB
	count uint32 // pages in the snapshot
	stop  context.CancelFunc
	done  chan struct{}

	mu      vtime.Mutex
	current *sqlitedb.Snapshot
	saved   map[uint32][]byte // the pages that current has in another state, or lacks
}

// newYieldingSnapshot takes over s.
func newYieldingSnapshot(db *sqlitedb.DB, s *sqlitedb.Snapshot) *yieldingSnapshot {
	ctx, stop := context.WithCancel(context.Background())
	y := &yieldingSnapshot{db: db, count: s.PageCount(), stop: stop, done: make(chan struct{}), current: s,
		saved: map[uint32][]byte{}}
	go y.watch(ctx)
	return y
}

// watch advances the snapshot whenever a checkpoint may be waiting. After an error, the snapshot stays where it is.
func (y *yieldingSnapshot) watch(ctx context.Context) {
	defer close(y.done)
	held := func(lock int64) bool { _, held, _ := sqlitefile.Holder(y.db.Shm(), lock); return held }
	tick := time.NewTicker(yieldPoll)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if held(sqlitefile.LockCheckpoint) && held(sqlitefile.LockWrite) && y.advance(ctx) != nil {
			return
		}
	}
}

// advance replaces the read transaction with a new one.
func (y *yieldingSnapshot) advance(ctx context.Context) error {
	next, err := y.db.Snapshot(ctx, false)
	if err != nil {
		return err
	}
	y.mu.Lock()
	defer y.mu.Unlock()
	if err = y.saveChanged(next); err == nil {
		y.current, next = next, y.current
	}
	return errors.Join(err, next.Close())
}

// saveChanged saves the pages that differ between the current snapshot and a later one.
//
// The wal-index lists them all. The current read transaction allows a restart only if it holds read lock 0. That lock
// blocks checkpoints, so the restart cannot have discarded a frame that is newer than the transaction.
func (y *yieldingSnapshot) saveChanged(next *sqlitedb.Snapshot) error {
	from, to := y.current.Header(), next.Header()
	if from.Salt != to.Salt {
		from.MaxFrame = 0
	}
	save := func(no uint32) error {
		if no > y.count || y.saved[no] != nil {
			return nil
		}
		if (len(y.saved)+1)*int(y.db.PageSize()) > maxSavedBytes {
			return errors.New("too many pages have changed")
		}
		page := make([]byte, y.db.PageSize())
		err := y.current.ReadPage(no, page)
		if err == nil {
			y.saved[no] = page
		}
		return err
	}
	for frame := from.MaxFrame; frame < to.MaxFrame; frame++ {
		if err := save(y.db.Index().PageNo(frame + 1)); err != nil {
			return err
		}
	}
	for no := y.count; no > next.PageCount(); no-- {
		if err := save(no); err != nil {
			return err
		}
	}
	return nil
}

// ReadPages is like [sqlitedb.Snapshot.ReadPages].
func (y *yieldingSnapshot) ReadPages(first uint32, buf []byte) error {
	y.mu.Lock()
	defer y.mu.Unlock()
	size := int(y.db.PageSize())
	if first == 0 || len(buf)%size != 0 || int64(first)+int64(len(buf)/size)-1 > int64(y.count) {
		return errors.New("read pages: outside the snapshot")
	}
	// The database may have shrunk. Every page beyond its present end is saved.
	if n := min(int64(len(buf)/size), int64(y.current.PageCount())-int64(first)+1); n > 0 {
		if err := y.current.ReadPages(first, buf[:int(n)*size]); err != nil {
			return err
		}
	}
	for i := range len(buf) / size {
		copy(buf[i*size:], y.saved[first+uint32(i)])
	}
	return nil
}

// Close ends the read transaction.
func (y *yieldingSnapshot) Close() error {
	y.stop()
	<-y.done
	return y.current.Close()
}
