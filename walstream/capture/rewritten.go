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
	// Pages lists up to 4096 pages that were changed outside SQLite, in ascending order. It omits pages that
	// the caller has passed to [Capture.Ignore], except sometimes page 1. The list can be empty only if the
	// [Rewritten.Built] field is true.
	Pages []uint32
	// Built is true if an application built on damaged data: it committed a change to a page that had been
	// overwritten outside SQLite. That commit has not been shipped.
	Built bool
	// Sum is the checksum of the database including the outside changes to the pages in [Rewritten.Pages]. A
	// caller can use it to recognize a file that was reset to an earlier state. It is 0 if it was not computed.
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

// The Below function spot-checks the main database file, and returns the numbers of pages that were changed
// outside SQLite. It checks page 1 and about sampleSize evenly spaced pages. It skips a page whose newest
// version is only in the WAL.
//
// The table argument must hold the expected page checksums as of the commit that ends at the given WAL frame.
func Below(ctx context.Context, db *sqlitedb.DB, frame uint32, table *pagesum.Table,
	sampleSize uint32) (mismatched []uint32, err error) {
	return comparison{db, table, frame}.spotCheck(ctx, sampleSize, beginRead)
}

// BelowFenced is like [Below], but much cheaper for a fenced database that no other program has modified. The caller must
// neither write to the database nor unfence it during the call.
func BelowFenced(ctx context.Context, db *sqlitedb.DB, frame uint32, table *pagesum.Table,
	sampleSize uint32) (mismatched []uint32, err error) {
	return comparison{db, table, frame}.spotCheck(ctx, sampleSize, beginReadUnlessFenced)
}

// spotCheck calls sample within the read transaction that begin starts.
func (s comparison) spotCheck(ctx context.Context, sampleSize uint32,
	begin func(context.Context, *sqlitedb.DB) (end func() error, err error)) (mismatched []uint32, err error) {
	end, err := begin(ctx, s.db)
	if err != nil {
		return nil, err
	}
	defer func() {
		if cerr := end(); err == nil {
			err = cerr
		}
	}()
	h, err := s.db.Header(ctx)
	if err != nil {
		return nil, err
	}
	mismatched, err = s.sample(ctx, h, sampleSize, make([]byte, s.db.PageSize()))
	if err != nil {
		return nil, fmt.Errorf("check whether %s was overwritten: %w", s.db.Path(), err)
	}
	return mismatched, nil
}

// comparison checks the pages of a database file against a table of expected checksums. The checksums describe
// the database as of the WAL frame in comparison.frame.
type comparison struct {
	db    *sqlitedb.DB
	table *pagesum.Table
	frame uint32
}

// sample spot-checks page 1 and about sampleSize other pages of the database file. It returns those that do not
// match their checksums in s.table. buf must be one page long.
func (s comparison) sample(ctx context.Context, h sqlitefile.IndexHeader, sampleSize uint32, buf []byte) ([]uint32, error) {
	return s.compare(ctx, h, 1, max(s.table.PageCount()/max(sampleSize, 1), 1), buf)
}

// compare checks evenly spaced pages of the database file against their checksums in s.table, and returns up to
// maxMismatches pages that differ. It ignores differences that a commit in the WAL explains.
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

// onlyInWAL reports whether the newest version of the given page has not been checkpointed yet.
func (s comparison) onlyInWAL(no uint32, h sqlitefile.IndexHeader) (bool, error) {
	copied := s.db.Index().Backfill()
	frame, err := s.db.Index().Lookup(no, h.MaxFrame)
	return frame > copied, err
}

// changedByNewCommit reports whether a new commit wrote the given page or truncated it away. A commit is new if
// it follows s.frame in the WAL. The WAL must still contain every new commit.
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

// Ignore tells the Capture to tolerate changes that were made to the given pages outside SQLite. A later commit
// to one of those pages may build on the damaged content. If the Capture detects such a commit, it still fails
// with [ErrRewritten].
//
// A change to page 1 may be reported despite Ignore, because the Capture checks that page again when the
// database is idle.
func (c *Capture) Ignore(ctx context.Context, pages []uint32) error {
	if err := c.acquire(ctx); err != nil {
		return err
	}
	defer c.release()
	c.ignored = append(c.ignored, pages...)
	return nil
}

// Ignored returns the pages that were changed outside SQLite and that the caller chose to tolerate by calling
// [Capture.Ignore].
func (c *Capture) Ignored() []uint32 {
	c.sem <- struct{}{}
	defer c.release()
	return slices.Clone(c.ignored)
}

// rewrittenLocked returns a [*Rewritten] error for pages that were overwritten outside SQLite. It leaves out
// pages that were passed to [Capture.Ignore].
//
// It returns nil only if no pages remain and it finds no commit that modified an overwritten page. A caller
// that already knows of such a commit passes true for the "built" argument.
func (c *Capture) rewrittenLocked(ctx context.Context, mismatched []uint32, built bool) (err error) {
	// If a program overwrote a page without using SQLite, a later commit to that page may be corrupt and must
	// not be shipped. Search for such a commit, unless the caller has already found one.
	if !built {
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
	// A commit modified a page that had been overwritten outside SQLite, so the commit may be corrupt. Save the
	// error in c.tainted to keep the commit from being shipped. A later check could miss the problem, because
	// the next checkpoint replaces the damaged page.
	if built {
		c.tainted = found
	}
	return found
}

// commitOnBadPageLocked reports whether it finds a new commit that modified a damaged page. A page is damaged
// if it was overwritten outside SQLite. Such a commit may be corrupt.
//
// The check reads the page's previous version from the database file. A checkpoint replaces that version, so
// the check can miss a commit that is already checkpointed.
func (c *Capture) commitOnBadPageLocked(ctx context.Context) (bool, error) {
	h, err := c.db.Header(ctx)
	if err != nil {
		return false, err
	}
	captured := c.capturedFrames(h)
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
			// The commit read the page's previous version from the WAL, because that version was not
			// checkpointed yet. Even if the page was overwritten in the database file, the commit is
			// unaffected.
			continue
		} else if before > 0 && !c.hold.mayRestart() && !c.suspect && !slices.Contains(c.ignored, no) {
			// A partial checkpoint can leave an outdated version of this page in the database file, so a wrong
			// checksum would not prove damage.
			continue
		}
		// A checkpoint may already have copied this frame into the database file, replacing the older version
		// of the page that we want to check.
		if index.Attempted() >= frame {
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

// truncatedAway reports whether a commit in the frame range (after, last] shrank the database so far that the
// given page lay beyond its end. A checkpoint may then have removed that page from the database file.
func truncatedAway(db *sqlitedb.DB, no, after, last uint32) (bool, error) {
	for frame := after + 1; frame <= last; frame++ {
		f, err := frameHeader(db, frame)
		if err != nil || f.IsCommit() && f.PageCount < no {
			return true, err
		}
	}
	return false, nil
}
