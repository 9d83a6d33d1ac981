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
	// at is when the periodic spot check for pages overwritten outside SQLite last came due. It is not updated
	// while capture holds read lock 0, which blocks checkpoints and makes the spot check unnecessary.
	at                  time.Time
	salt                sqlitefile.Salt
	attempted, backfill uint32
	file                sqlitedb.Stamp
}

const (
	// activeSamplePages is roughly how many pages each periodic spot check verifies, to detect writes that
	// bypass SQLite. The check runs at most once per Config.Poll, while checkpoints can change the database
	// file.
	activeSamplePages = 8
	// samplePages is roughly how many pages are verified against their checksums in Resume and when the
	// database becomes idle.
	samplePages = 256
	// writeSettleTime is how long the file must stay unchanged before an external write, such as cp, is
	// considered finished.
	writeSettleTime = 50 * time.Millisecond
)

// verifyFileLocked returns a [*Rewritten] if it finds that the database file does not match the captured
// content. It runs before new commits are read from the WAL. If cp overwrites the file, a running application
// reads a mixture of two databases, and its commits must not be shipped.
//
// The file's timestamp cannot distinguish an external write from a checkpoint at about the same time. The pages
// that new commits modify are therefore checked as well. All pages are compared only if there is a sign of an
// external write.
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
	pages := comparison{c.db, c.table, c.at.frame}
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

// detectWriteLocked reports whether something other than a checkpoint wrote to the database file. It compares
// the file's change time and size with their previous values, and reports each change only once.
//
// Unless we hold read lock 0, checkpoints also change those values and can hide such a write. In that case it
// also verifies the checksums of a few pages, at most once per Config.Poll.
func (c *Capture) detectWriteLocked(ctx context.Context, h sqlitefile.IndexHeader, pages comparison) (bool, error) {
	// Read lock 0 blocks checkpoints. While we hold it, any change to the database file is a write that
	// bypassed SQLite.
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
	// While a checkpoint runs, the database file's change time and size (now.file) are reported as zero. If the
	// checkpoint has copied nothing yet, keep their previous values. A later call can then still compare
	// against them to detect a write that bypassed SQLite.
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

// writtenSince reports whether a process bypassed SQLite between the given earlier state and q. That is the
// case if the database file changed while no checkpoint made progress.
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
	if c.db.HoldsCheckpoints() {
		copying = c.ckpt.running()
	}
	if !copying && index.Attempted() == now.attempted && index.Backfill() == now.backfill {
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

// sampleLocked compares about samplePages pages of the database file with their last captured checksums. It
// runs in Resume and when the database becomes idle. It can find small writes that bypassed SQLite and went
// unnoticed while the database was busy.
func (c *Capture) sampleLocked(ctx context.Context, h sqlitefile.IndexHeader) error {
	mismatched, err := comparison{c.db, c.table, c.at.frame}.sample(ctx, h, samplePages, c.reader.buffer())
	if err != nil || len(mismatched) == 0 {
		return err
	}
	c.suspect = true
	return c.rewrittenLocked(ctx, mismatched, false)
}
