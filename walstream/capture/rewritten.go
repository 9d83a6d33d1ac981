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

// Rewritten is the error for pages of the database file that differ from the captured content although no
// commit changed them. Either a process bypassed SQLite or the disk is failing. It wraps [ErrRewritten].
type Rewritten struct {
	// differing pages in ascending order, except ignored ones; at most 4096, and can be empty if Built is set
	Pages []uint32
	Built bool // an uncaptured commit modified a page that had been overwritten outside SQLite
	// checksum that the database has with the file's current content of Pages; 0 if it was not computed
	Sum walstream.Checksum
}

// Error describes the difference.
func (r *Rewritten) Error() string {
	if r.Built {
		return fmt.Sprintf("%v: a later commit modified a page that differs from the captured content", ErrRewritten)
	}
	return fmt.Sprintf("%v: %d pages differ from the captured content, starting at page %d", ErrRewritten, len(r.Pages),
		r.Pages[0])
}

// Unwrap returns [ErrRewritten].
func (r *Rewritten) Unwrap() error { return ErrRewritten }

// maxMismatches limits the number of differing pages that are reported.
const maxMismatches = 4096

// Below samples the main database file and returns the pages that do not match their checksums in table.
// The table must describe the commit that ends at the given WAL frame.
//
// Below compares page 1 and about sampleSize evenly spaced pages. It skips pages whose newest frame is not
// checkpointed yet, because readers take those from the WAL, and pages that a later commit has changed.
func Below(ctx context.Context, db *sqlitedb.DB, frame uint32, table *pagesum.Table,
	sampleSize uint32) (mismatched []uint32, err error) {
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
	mismatched, err = comparison{db, table, frame}.sample(ctx, h, sampleSize, make([]byte, db.PageSize()))
	if err != nil {
		return nil, fmt.Errorf("check whether %s was overwritten: %w", db.Path(), err)
	}
	return mismatched, nil
}

// comparison compares the pages of a database file with a checksum table. The table holds the expected
// checksums as of the given WAL frame.
type comparison struct {
	db    *sqlitedb.DB
	table *pagesum.Table
	frame uint32
}

// sample compares page 1 and about sampleSize evenly spaced pages. buf must be one page long.
func (s comparison) sample(ctx context.Context, h sqlitefile.IndexHeader, sampleSize uint32, buf []byte) ([]uint32, error) {
	return s.compare(ctx, h, 1, max(s.table.PageCount()/max(sampleSize, 1), 1), buf)
}

// compare checks the pages first, first+step, and so on, and returns at most maxMismatches pages that
// differ. It skips pages that are not checkpointed yet or that an uncaptured commit has changed.
func (s comparison) compare(ctx context.Context, h sqlitefile.IndexHeader, first, step uint32,
	buf []byte) (mismatched []uint32, err error) {
	count := s.table.PageCount()
	if h.MaxFrame > 0 {
		count = min(count, h.PageCount)
	}
	checked := 0
	for next := uint64(first); next <= uint64(count) && len(mismatched) < maxMismatches; next += uint64(step) {
		no := uint32(next)
		if checked++; checked%1024 == 0 && ctx.Err() != nil {
			return mismatched, context.Cause(ctx)
		}
		want := s.table.Get(no)
		if hidden, err := s.onlyInWAL(no, h); err != nil {
			return mismatched, err
		} else if hidden || want == 0 {
			continue
		}
		if err := readImage(s.db, pageRef{no: no}, buf); err != nil {
			return mismatched, err
		}
		if pagesum.Page(no, buf) == want {
			continue
		}
		changed, err := s.changedByNewCommit(ctx, no)
		if err != nil {
			return mismatched, err
		}
		if !changed {
			mismatched = append(mismatched, no)
		}
	}
	return mismatched, nil
}

// onlyInWAL reports whether the newest image of page no has not been checkpointed yet.
func (s comparison) onlyInWAL(no uint32, h sqlitefile.IndexHeader) (bool, error) {
	copied := s.db.Index().Backfill()
	frame, err := s.db.Index().Lookup(no, h.MaxFrame)
	return frame > copied, err
}

// changedByNewCommit reports whether an uncaptured commit can explain a difference in page no: a checkpoint
// may have copied the new image into the file or truncated the page away. Uncaptured commits are always
// still in the WAL.
func (s comparison) changedByNewCommit(ctx context.Context, no uint32) (bool, error) {
	now, err := s.db.Header(ctx)
	if err != nil {
		return false, err
	}
	if frame, err := s.db.Index().Lookup(no, now.MaxFrame); frame > s.frame || err != nil {
		return true, err
	}
	return truncatedAway(s.db, no, s.frame, now.MaxFrame)
}

// Ignore lets capture continue although the given pages, reported in a [Rewritten], were changed outside
// SQLite. Capture still fails with [ErrRewritten] if a commit modifies one of these pages. It can also fail
// if page 1 is among them.
func (c *Capture) Ignore(ctx context.Context, pages []uint32) error {
	if err := c.acquire(ctx); err != nil {
		return err
	}
	defer c.release()
	c.ignored = append(c.ignored, pages...)
	return nil
}

// Ignored returns the pages that were passed to Ignore.
func (c *Capture) Ignored() []uint32 {
	c.sem <- struct{}{}
	defer c.release()
	return slices.Clone(c.ignored)
}

// rewrittenLocked returns a [*Rewritten] for the mismatched pages that are not ignored, or nil if there is
// nothing to report. The argument built is true if a commit is already known to be based on an overwritten
// page.
func (c *Capture) rewrittenLocked(ctx context.Context, mismatched []uint32, built bool) (err error) {
	if !built { // Check again: a commit may have modified an overwritten page while the caller compared the pages.
		if built, err = c.commitOnBadPageLocked(ctx); err != nil {
			return err
		}
	}
	mismatched = slices.DeleteFunc(mismatched, func(no uint32) bool { return slices.Contains(c.ignored, no) })
	if len(mismatched) == 0 && !built {
		return nil
	}
	update, buf := c.table.Begin(c.table.PageCount(), nil), c.reader.buffer()
	for _, no := range mismatched {
		if err := readImage(c.db, pageRef{no: no}, buf); err != nil {
			return err
		}
		update.Set(no, pagesum.Page(no, buf))
	}
	found := &Rewritten{Pages: mismatched, Built: built, Sum: update.Checksum()}
	// Remember the error, because the next checkpoint replaces the overwritten page, and the damage could then
	// no longer be detected.
	if built {
		c.tainted = found
	}
	return found
}

// commitOnBadPageLocked reports whether an uncaptured commit modified a page that had been overwritten in
// the database file. For each page in the new frames, it compares the previous image in the file, if that
// is still there, with the checksum table.
func (c *Capture) commitOnBadPageLocked(ctx context.Context) (bool, error) {
	h, err := c.db.Header(ctx)
	if err != nil {
		return false, err
	}
	captured := c.at.frame
	if h.Salt != c.at.salt { // the WAL has restarted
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
			continue // the page's previous image was still only in the WAL, so the writer did not read it from the file
		} else if before > 0 && !c.hold.mayRestart() && !c.suspect && !slices.Contains(c.ignored, no) {
			// The file may legitimately lack the page's previous image, because a partial checkpoint skips a page that
			// has a newer frame.
			continue
		}
		if index.Attempted() >= frame { // a checkpoint may already have replaced the previous image in the file
			continue
		}
		if err := readImage(c.db, pageRef{no: no}, buf); err != nil {
			return false, err
		}
		if pagesum.Page(no, buf) == want || index.Attempted() >= frame {
			continue
		}
		if cut, err := truncatedAway(c.db, no, captured, frame); err != nil || !cut {
			return err == nil, err
		}
	}
	return false, nil
}

// truncatedAway reports whether a commit in the frame range (after, last] shrank the database so far that
// the given page lay beyond its end. A checkpoint may then have removed that page from the file.
func truncatedAway(db *sqlitedb.DB, no, after, last uint32) (bool, error) {
	for frame := after + 1; frame <= last; frame++ {
		f, err := frameHeader(db, frame)
		if err != nil || f.IsCommit() && f.PageCount < no {
			return true, err
		}
	}
	return false, nil
}
