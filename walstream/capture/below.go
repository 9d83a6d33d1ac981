package capture

import (
	"context"
	"fmt"
	"slices"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Rewritten says which pages of the database file are not what was captured, though no commit has changed them:
// somebody has written to it past SQLite, or the disk fails. It wraps [ErrRewritten].
type Rewritten struct {
	Pages []uint32           // ascending; of very many the first
	Built bool               // a commit that is not captured yet rests on one of them
	Sum   walstream.Checksum // of the whole database with these pages
}

// Error says what differs.
func (r *Rewritten) Error() string {
	if r.Built {
		return fmt.Sprintf("%v: somebody has gone on with a page that is not what was captured", ErrRewritten)
	}
	return fmt.Sprintf("%v: %d pages are not what was captured, first page %d", ErrRewritten, len(r.Pages), r.Pages[0])
}

// Unwrap returns [ErrRewritten].
func (r *Rewritten) Unwrap() error { return ErrRewritten }

// maxWrong bounds the pages that are named.
const maxWrong = 4096

// Below returns which pages of a database file are not what they have to be below its WAL: table is that of the
// commit which ends at frame. Page 1 and about as many others as pages says are compared, evenly spread. Those are
// left out of which the WAL has frames that are not copied yet: nobody reads them in the file.
func Below(ctx context.Context, db *sqlitedb.DB, frame uint32, table *pagesum.Table,
	pages uint32) (wrong []uint32, err error) {
	conn, err := db.Conn(ctx)
	if err != nil {
		return nil, err
	}
	defer func() {
		if cerr := conn.Close(); err == nil {
			err = cerr
		}
	}()
	if err := conn.BeginRead(); err != nil {
		return nil, err
	}
	h, err := db.Header(ctx)
	if err != nil {
		return nil, err
	}
	wrong, err = comparison{db, table, frame}.some(ctx, h, pages, make([]byte, db.PageSize()))
	if err != nil {
		return nil, fmt.Errorf("see whether %s was written over: %w", db.Path(), err)
	}
	return wrong, nil
}

// comparison is of the pages of a database file with what they have to be after a frame of
// its WAL.
type comparison struct {
	db    *sqlitedb.DB
	table *pagesum.Table
	frame uint32
}

// some compares page 1 and about as many others, evenly spread. buf is as long as a page.
func (s comparison) some(ctx context.Context, h sqlitefile.IndexHeader, pages uint32, buf []byte) ([]uint32, error) {
	return s.each(ctx, h, 1, max(s.table.PageCount()/max(pages, 1), 1), buf)
}

// each compares every step's page from the first on.
func (s comparison) each(ctx context.Context, h sqlitefile.IndexHeader, first, step uint32,
	buf []byte) (wrong []uint32, err error) {
	count := s.table.PageCount()
	if h.MaxFrame > 0 {
		count = min(count, h.PageCount)
	}
	looked := 0
	for next := uint64(first); next <= uint64(count) && len(wrong) < maxWrong; next += uint64(step) {
		no := uint32(next)
		if looked++; looked%1024 == 0 && ctx.Err() != nil {
			return wrong, context.Cause(ctx)
		}
		want := s.table.Get(no)
		if hidden, err := s.hidden(no, h); err != nil {
			return wrong, err
		} else if hidden || want == 0 {
			continue
		}
		if err := readImage(s.db, ref{no: no}, buf); err != nil {
			return wrong, err
		}
		if pagesum.Page(no, buf) == want {
			continue
		}
		changed, err := s.changed(ctx, no)
		if err != nil {
			return wrong, err
		}
		if !changed {
			wrong = append(wrong, no)
		}
	}
	return wrong, nil
}

// hidden tells whether the newest image of a page is in the WAL alone.
func (s comparison) hidden(no uint32, h sqlitefile.IndexHeader) (bool, error) {
	copied := s.db.Index().Backfill()
	frame, err := s.db.Index().Lookup(no, h.MaxFrame)
	return frame > copied, err
}

// changed tells whether a commit that is not captured yet may have changed a page in the
// database file: a checkpoint may have copied it there, or cut the page off. The commits
// are in the WAL still.
func (s comparison) changed(ctx context.Context, no uint32) (bool, error) {
	now, err := s.db.Header(ctx)
	if err != nil {
		return false, err
	}
	if frame, err := s.db.Index().Lookup(no, now.MaxFrame); frame > s.frame || err != nil {
		return true, err
	}
	return cutOff(s.db, no, s.frame, now.MaxFrame)
}

// Ignore has capture go on over pages of which it has told as [Rewritten]. What is committed on top of one is
// still not captured.
func (c *Capture) Ignore(ctx context.Context, pages []uint32) error {
	if err := c.take(ctx); err != nil {
		return err
	}
	defer c.give()
	c.ignored = append(c.ignored, pages...)
	return nil
}

// Ignored returns the pages over which capture goes on.
func (c *Capture) Ignored() []uint32 {
	c.turn <- struct{}{}
	defer c.give()
	return slices.Clone(c.ignored)
}

// rewrittenLocked returns what is wrong with the file as an error, but for what is ignored. built says that a commit
// is known to rest on a wrong page.
func (c *Capture) rewrittenLocked(ctx context.Context, wrong []uint32, built bool) (err error) {
	if !built { // one may have come while pages were compared
		if built, err = c.builtOnLocked(ctx); err != nil {
			return err
		}
	}
	wrong = slices.DeleteFunc(wrong, func(no uint32) bool { return slices.Contains(c.ignored, no) })
	if len(wrong) == 0 && !built {
		return nil
	}
	update, buf := c.table.Begin(c.table.PageCount(), nil), c.reader.buffer()
	for _, no := range wrong {
		if err := readImage(c.db, ref{no: no}, buf); err != nil {
			return err
		}
		update.Set(no, pagesum.Page(no, buf))
	}
	found := &Rewritten{Pages: wrong, Built: built, Sum: update.Checksum()}
	if built { // the next checkpoint takes the proof away
		c.built = found
	}
	return found
}

// builtOnLocked tells whether a commit that is not captured yet has changed a page which somebody had written
// over in the file.
func (c *Capture) builtOnLocked(ctx context.Context) (bool, error) {
	h, err := c.db.Header(ctx)
	if err != nil {
		return false, err
	}
	captured := c.at.frame
	if h.Salt != c.at.salt { // the WAL has begun anew
		captured = 0
	}
	index, buf, seen := c.db.Index(), c.reader.buffer(), map[uint32]bool{}
	for frame := captured + 1; frame <= h.MaxFrame; frame++ {
		no := index.PageNo(frame)
		want := c.table.Get(no)
		if want == 0 || seen[no] {
			continue
		}
		seen[no] = true
		if before, err := index.Lookup(no, captured); err != nil {
			return false, err
		} else if before > index.Backfill() {
			continue // it was read in the WAL
		} else if before > 0 && !c.hold.mayRestart() && !c.suspect && !slices.Contains(c.ignored, no) {
			continue // a checkpoint that ends before a page's newest frame copies none of its frames
		}
		if index.Attempted() >= frame { // a checkpoint may have copied the new one
			continue
		}
		if err := readImage(c.db, ref{no: no}, buf); err != nil {
			return false, err
		}
		if pagesum.Page(no, buf) == want || index.Attempted() >= frame {
			continue
		}
		if cut, err := cutOff(c.db, no, captured, frame); err != nil || !cut {
			return err == nil, err
		}
	}
	return false, nil
}

// cutOff tells whether a commit after one frame and up to another one has left the database without a page: then a
// checkpoint may have cut it off the file.
func cutOff(db *sqlitedb.DB, no, after, last uint32) (bool, error) {
	for frame := after + 1; frame <= last; frame++ {
		f, err := frameHeader(db, frame)
		if err != nil || f.IsCommit() && f.PageCount < no {
			return true, err
		}
	}
	return false, nil
}
