package capture

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// fileState records the checkpoint progress and the database file's change time and size. If the file changes
// without checkpoint progress, a process has bypassed SQLite.
type fileState struct {
	// at holds the time at which a sample of pages was last checked for damage.
	at                  time.Time
	salt                sqlitefile.Salt
	attempted, backfill uint32
	file                sqlitedb.Stamp
}

const (
	// activeSamplePages is roughly how many pages a periodic spot check compares with their checksums, to
	// detect writes that bypass SQLite. The check runs at most once per Config.Poll.
	activeSamplePages = 8
	// samplePages is roughly how many pages are checked for damage when capturing resumes or the database
	// becomes idle.
	samplePages = 256
	// writeSettleTime is how long the file must stay unchanged before an external write, such as cp, is
	// considered finished.
	writeSettleTime = 50 * time.Millisecond
)

// verifyFileLocked returns a [*Rewritten] error if it finds that the database file was changed outside SQLite.
// It must run before new commits are shipped, because such a change can corrupt them.
//
// It reads the whole file only if cheaper checks raise a suspicion.
func (c *Capture) verifyFileLocked(ctx context.Context, h sqlitefile.IndexHeader) error {
	if c.tainted != nil {
		return c.tainted
	}
	if c.table.PageCount() == 0 {
		return nil
	}
	built, err := c.commitOnBadPageLocked(ctx)
	if err != nil {
		return err
	}
	pages := comparison{c.db, c.table, c.capturedFrames(h)}
	suspect, err := c.detectWriteLocked(ctx, h, pages)
	if c.suspect = c.suspect || suspect || built; err != nil || !c.suspect {
		return err
	}
	mismatched, err := pages.compare(ctx, h, 1, 1, c.reader.buffer())
	if err == nil {
		err = c.rewrittenLocked(ctx, mismatched, built)
	}
	c.suspect = err != nil
	return err
}

// Unchanged reports whether the database is still at [Capture.Position] after [Capture.Close]: the WAL ends at the last
// captured frame, and there is no sign of a new write that bypassed SQLite. The caller must hold the write lock.
func (c *Capture) Unchanged() bool {
	c.sem <- struct{}{}
	defer c.release()
	file, err := c.db.Stamp()
	bypassed := c.suspect || c.tainted != nil || c.fileStateWith(file).writtenSince(c.lastFileState)
	return err == nil && !bypassed && c.walEndsAt(c.at)
}

// fileStateWith returns the checkpoint progress of the captured WAL, with the given change time and size.
func (c *Capture) fileStateWith(file sqlitedb.Stamp) fileState {
	return fileState{salt: c.at.salt, attempted: c.db.Index().Attempted(), backfill: c.db.Index().Backfill(), file: file}
}

// capturedFrames returns how many frames of the WAL that h describes are captured. The caller holds c.sem.
func (c *Capture) capturedFrames(h sqlitefile.IndexHeader) uint32 {
	if h.Salt != c.at.salt { // the WAL has restarted
		return 0
	}
	return c.at.frame
}

// detectWriteLocked reports whether something other than a checkpoint may have written to the database file. It
// mainly watches the file's change time and size, and reports each such change only once.
//
// Checkpoints change those values too, and can hide another write. detectWriteLocked therefore also spot-checks
// a few pages from time to time.
func (c *Capture) detectWriteLocked(ctx context.Context, h sqlitefile.IndexHeader, pages comparison) (bool, error) {
	// The read lock that allows a WAL restart also blocks all checkpoints. While we hold that lock, any change
	// to the database file must have bypassed SQLite.
	if c.hold.mayRestart() {
		now, err := c.db.Stamp()
		if err != nil || now == c.hold.file {
			return false, err
		}
		c.hold.file, err = c.awaitWritesDone(ctx, now)
		return true, err
	}
	last := c.lastFileState
	now, err := c.currentFileState(h)
	if err != nil {
		return false, err
	}
	// While a checkpoint is running, currentFileState reports a zero change time and size. This checkpoint has
	// not touched the database file yet, so reuse the previous values. The next call needs them to detect a
	// write that bypassed SQLite.
	if now.file == (sqlitedb.Stamp{}) && now.sameCheckpoint(last) {
		now.file = last.file
	}
	due, written := time.Since(last.at) >= c.cfg.Poll, now.writtenSince(last)
	if !due {
		now.at = last.at
	}
	if c.lastFileState = now; written || !due {
		return written, nil
	}
	step := max(c.table.PageCount()/activeSamplePages, 1)
	some, err := pages.compare(ctx, h, 1+rand.Uint32N(step), step, c.reader.buffer())
	return len(some) > 0, err
}

// writtenSince compares q with an earlier state of the database file, and reports whether the file changed
// although no checkpoint made progress. Such a change means that a process wrote to the file without using
// SQLite.
func (q fileState) writtenSince(since fileState) bool {
	return q.file != since.file && q.sameCheckpoint(since) && since.file != (sqlitedb.Stamp{})
}

// sameCheckpoint reports whether q and other have the same checkpoint progress.
func (q fileState) sameCheckpoint(other fileState) bool {
	return q.salt == other.salt && q.attempted == other.attempted && q.backfill == other.backfill
}

// currentFileState returns the checkpoint progress and the database file's change time and size. The time
// and size are zero if a checkpoint is in progress.
func (c *Capture) currentFileState(h sqlitefile.IndexHeader) (fileState, error) {
	index := c.db.Index()
	now := fileState{at: time.Now(), salt: h.Salt, attempted: index.Attempted(), backfill: index.Backfill()}
	file, err := c.db.Stamp()
	if err != nil {
		return now, err
	}
	_, copying, err := sqlitefile.Holder(c.db.Shm(), sqlitefile.LockCheckpoint)
	if !copying && !c.ckpt.running() && index.Attempted() == now.attempted && index.Backfill() == now.backfill {
		now.file = file
	}
	return now, err
}

// awaitWritesDone waits until the database file has been unchanged for writeSettleTime, so that a running
// cp can finish. It returns the file's final change time and size.
func (c *Capture) awaitWritesDone(ctx context.Context, last sqlitedb.Stamp) (sqlitedb.Stamp, error) {
	for {
		select {
		case <-time.After(writeSettleTime):
		case <-ctx.Done():
			return last, context.Cause(ctx)
		}
		now, err := c.db.Stamp()
		if err != nil || now == last {
			return now, err
		}
		last = now
	}
}

// sampleLocked spot-checks the database file by comparing about samplePages pages with their expected
// checksums. It can find writes that bypassed SQLite and went unnoticed earlier. It runs when the Capture
// resumes and when the database becomes idle.
func (c *Capture) sampleLocked(ctx context.Context, h sqlitefile.IndexHeader) error {
	mismatched, err := comparison{c.db, c.table, c.at.frame}.sample(ctx, h, samplePages, c.reader.buffer())
	if err != nil || len(mismatched) == 0 {
		return err
	}
	c.suspect = true
	return c.rewrittenLocked(ctx, mismatched, false)
}
