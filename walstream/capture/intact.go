package capture

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// quiet is a moment at which nobody copied anything into the database file.
type quiet struct {
	at                  time.Time // when pages were looked at last
	salt                sqlitefile.Salt
	attempted, backfill uint32
	file                sqlitedb.Stamp
}

const (
	// someInUse is how many pages are looked at now and then while the database is in use.
	someInUse = 8
	// samplePages is how many are at a start, and when it comes to rest.
	samplePages = 256
	// writtenPause is how long nobody may have written to the file for a cp to have ended.
	writtenPause = 50 * time.Millisecond
)

// intactLocked returns a [*Rewritten] if the database file is not what was captured: an application that goes on
// after cp reads a mixture, and commits what rests on it. It is asked before anything is captured. It always reads the
// pages that new commits replace, since a checkpoint hides in the file's times that somebody else has written too; all
// pages only if there is a sign of that.
func (c *Capture) intactLocked(ctx context.Context, h sqlitefile.IndexHeader) error {
	if c.built != nil {
		return c.built
	}
	if c.table.PageCount() == 0 {
		return nil
	}
	built, err := c.builtOnLocked(ctx)
	if err != nil {
		return err
	}
	pages := comparison{c.db, c.table, c.at.frame}
	suspect, err := c.suspectLocked(ctx, h, pages)
	if c.suspect = c.suspect || suspect || built; err != nil || !c.suspect {
		return err
	}
	wrong, err := pages.each(ctx, h, 1, 1, c.reader.buffer())
	if err == nil {
		err = c.rewrittenLocked(ctx, wrong, built)
	}
	c.suspect = err != nil
	return err
}

// suspectLocked tells, once, whether somebody has written to the file who ran no checkpoint. Now and then it reads a
// few pages to know.
func (c *Capture) suspectLocked(ctx context.Context, h sqlitefile.IndexHeader, pages comparison) (bool, error) {
	if c.hold.mayRestart() { // nobody may write to the file
		now, err := c.db.Stamp()
		if err != nil || now == c.hold.file {
			return false, err
		}
		c.hold.file, err = c.written(ctx, now)
		return true, err
	}
	last := c.quiet
	now, err := c.quietNow(h)
	if err != nil {
		return false, err
	}
	if now.file == (sqlitedb.Stamp{}) && now.copiedAs(last) { // a checkpoint is about to begin
		now.file = last.file
	}
	due, written := time.Since(last.at) >= c.cfg.Poll, now.written(last)
	if !due {
		now.at = last.at
	}
	if c.quiet = now; written || !due {
		return written, nil
	}
	step := max(c.table.PageCount()/someInUse, 1)
	some, err := pages.each(ctx, h, 1+rand.Uint32N(step), step, c.reader.buffer())
	return len(some) > 0, err
}

// written tells whether somebody has written to the file since, who ran no checkpoint.
func (q quiet) written(since quiet) bool {
	return q.file != since.file && q.copiedAs(since) && since.file != (sqlitedb.Stamp{})
}

// copiedAs tells whether no checkpoint has copied anything between two moments.
func (q quiet) copiedAs(other quiet) bool {
	return q.salt == other.salt && q.attempted == other.attempted && q.backfill == other.backfill
}

// quietNow returns how things are now, without a stamp if somebody is copying.
func (c *Capture) quietNow(h sqlitefile.IndexHeader) (quiet, error) {
	index := c.db.Index()
	now := quiet{at: time.Now(), salt: h.Salt, attempted: index.Attempted(), backfill: index.Backfill()}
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

// written waits until nobody has written to the database file for a moment: cp takes a while.
func (c *Capture) written(ctx context.Context, last sqlitedb.Stamp) (sqlitedb.Stamp, error) {
	for {
		select {
		case <-time.After(writtenPause):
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

// sampleLocked compares some pages once all of a busy time is in the database file: somebody may have written to
// that while it was in use, and changed too little of it to be seen then.
func (c *Capture) sampleLocked(ctx context.Context, h sqlitefile.IndexHeader) error {
	wrong, err := comparison{c.db, c.table, c.at.frame}.some(ctx, h, samplePages, c.reader.buffer())
	if err != nil || len(wrong) == 0 {
		return err
	}
	c.suspect = true
	return c.rewrittenLocked(ctx, wrong, false)
}
