package apply

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// A client's FULL, RESTART or TRUNCATE checkpoint takes SQLite's checkpoint lock and then waits for the write
// lock, which a fenced Replica holds. The Replica therefore polls the checkpoint lock and lends the write lock to
// its holder. The read-only flag in page 1 keeps writers out meanwhile.
const (
	// checkpointerPoll is the shortest interval between checks for a client's checkpoint. The kernel offers no
	// notification for a lock that is taken.
	checkpointerPoll = 500 * time.Millisecond
	// pollShare lengthens that interval per running replica, so that many replicas cost no more than fifty.
	pollShare = 10 * time.Millisecond
	// lendFor is how long the write lock stays free. SQLite's busy handler retries at least every 100 ms.
	lendFor = 110 * time.Millisecond
	// readerStart is ample time for a reader that has chosen its read lock to take it.
	readerStart = 2 * time.Millisecond
	// reclaimWithin limits the wait for a checkpoint that has taken the write lock.
	reclaimWithin = 10 * time.Second
)

var errReaders = errors.New("readers are in the way")

// running counts the active calls to [Replica.Run] in this process.
var running atomic.Int64

// nextCheckpointerPoll returns the time until the next check for a client's checkpoint. All replicas check at
// the same instants, which wakes the process once.
func nextCheckpointerPoll() time.Duration {
	every := max(checkpointerPoll, (time.Duration(running.Load()) * pollShare).Truncate(checkpointerPoll))
	return time.Until(time.Now().Truncate(every).Add(every))
}

// serveCheckpointer lets a client's waiting checkpoint run, and returns the time until the next check.
//
// A checkpoint that has the write lock waits for readers, and replication and failover would stall with it. The lock
// is therefore lent only if no reader is in the way and the WAL is fully checkpointed. Readers that start after that
// use only the database file, and no checkpoint waits for them.
func (r *Replica) serveCheckpointer(ctx context.Context) time.Duration {
	if !r.locked(sqlitefile.LockCheckpoint) {
		return nextCheckpointerPoll()
	}
	if r.readersBlockRestart() {
		return readerPoll
	}
	switch err := r.lendWriteLock(ctx); {
	case errors.Is(err, errReaders):
		return readerPoll
	case err != nil && ctx.Err() == nil:
		r.c.Logger.Warn("cannot let an application checkpoint the replica", "path", r.c.DB.Path(), "error", err)
	}
	return nextCheckpointerPoll()
}

// locked reports whether another user of the database holds, or may hold, the given lock.
func (r *Replica) locked(lock int64) bool {
	_, held, err := sqlitefile.Holder(r.files.Shm, lock)
	return held || err != nil
}

// readersBlockRestart reports whether a RESTART checkpoint would wait for a reader. Read lock 0 matters only
// while frames remain to be copied.
func (r *Replica) readersBlockRestart() bool {
	for i := range sqlitefile.ReadLocks {
		if (i > 0 || r.files.Index.Backfill() != r.walFrames()) && r.locked(sqlitefile.LockRead(i)) {
			return true
		}
	}
	return false
}

// lendWriteLock releases the write lock for a client's checkpoint and takes it back. It does nothing unless the
// database is durably read-only without the lock. If the lock does not come back, the Replica is no longer fenced.
func (r *Replica) lendWriteLock(ctx context.Context) error {
	r.record.Lock()
	defer r.record.Unlock()
	if replaced, _ := r.c.DB.Replaced(); replaced || r.overwrittenLocked() {
		return nil
	}
	r.apply.Lock()
	defer r.apply.Unlock()
	if mark, err := r.Mark(); err != nil || mark != sqlitefile.MarkFenced || !r.apply.marked || !r.apply.w.Held() {
		return nil
	}
	begin := time.Now()
	defer func() { r.notePause(time.Since(begin)) }()
	// The database file must not get ahead of the durable log.
	if err := r.c.SyncLog(ctx); err != nil {
		return fmt.Errorf("sync log: %w", err)
	}
	before := r.apply.w.Header()
	if _, err := r.c.DB.CheckpointForWaiter(before.MaxFrame); err != nil {
		return err
	}
	time.Sleep(readerStart)
	if r.files.Index.Backfill() != before.MaxFrame || r.readersBlockRestart() {
		return errReaders
	}
	err := r.apply.w.Release()
	for end := time.Now().Add(lendFor); ctx.Err() == nil && time.Now().Before(end) && r.locked(sqlitefile.LockCheckpoint); {
		time.Sleep(time.Millisecond)
	}
	// Run's caller expects a fenced Replica after it has canceled ctx.
	reclaim, cancel := context.WithTimeout(context.WithoutCancel(ctx), reclaimWithin)
	defer cancel()
	if err = errors.Join(err, r.apply.w.Acquire(reclaim)); err != nil {
		return errors.Join(err, r.releaseLocked())
	}
	if r.apply.w.Header().Change != before.Change { // a commit, or a recovery of the wal-index
		r.apply.doubt, r.apply.marked = DoubtAll, false
	}
	// A client with synchronous=OFF discards the WAL without an fsync of the database file.
	return r.files.SyncMain()
}
