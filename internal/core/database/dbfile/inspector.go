package dbfile

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"slices"

	"github.com/lsnode/lsnode/internal/core/database/reconcile"
	"github.com/lsnode/lsnode/internal/core/metrics"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/capture"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// inspector compares an open file with its page checksums and its log. It changes none of them, and takes no mutex of
// the [Database]. The evidence for single subjects is in anchor.go, moved.go, losttail.go and unproven.go.
type inspector struct {
	name, path string
	file       *sqlitedb.DB
	table      *pagesum.Table
	log        *txlog.Log
	history    *History
	pacer      *Pacer
	counts     *metrics.Database
	anchor     walAnchor
}

// tableAt returns the checksum table if it matches the given position, and nil if it was lost or is out of
// date.
func (in *inspector) tableAt(last walstream.Position) *pagesum.Table {
	if in.table.Checksum() != last.Checksum {
		return nil
	}
	return in.table
}

// readSums computes the checksums of the pages that the file has now. It does not change the checksum table. The
// database must be fenced.
func (in *inspector) readSums(ctx context.Context) (sums *pagesum.Table, err error) {
	snapshot, err := in.file.Snapshot(ctx, true)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, snapshot.Close()) }()
	sums = in.table.Clone()
	in.counts.Scans.Inc()
	in.pacer.watchScan(ctx, snapshot, false)
	found, err := capture.Scan(ctx, snapshot, sums)
	if err != nil {
		return nil, fmt.Errorf("read the pages of the database: %w", err)
	}
	found.Update().Commit(walstream.Position{})
	return sums, nil
}

// compareWithLog finds out which commit the database file is at, by looking up the file's checksum in the
// transaction log. The result goes into the observation s. A file that matches no commit is assumed to have
// commits that the log lacks.
//
// If the stored page checksums are up to date, compareWithLog compares page by page instead of trusting the
// file's checksum, in which equal changes to two pages cancel out. It then also detects damaged pages.
func (in *inspector) compareWithLog(ctx context.Context, s *observation) error {
	file, err := in.readSums(ctx)
	if err != nil {
		return fmt.Errorf("compare the file with the log: %w", err)
	}
	known := in.tableAt(s.last) != nil
	changed := differingPages(file, in.table)
	resized := file.PageCount() != in.table.PageCount()
	if file.Checksum() == s.last.Checksum && (!known || len(changed) == 0) {
		// The pages were read with the WAL's versions in place of the main file's. Check the main file too,
		// because damage there becomes visible when the WAL restarts.
		header, err := in.file.Header(ctx)
		if copied := in.file.Index().Backfill(); err == nil && known && copied > 0 && copied < header.MaxFrame {
			s.differing, err = in.mismatchedPages(ctx, capture.Below, math.MaxUint32)
		}
		if s.Content = reconcile.AtLogEnd; len(s.differing) > 0 {
			s.Content = reconcile.FewPagesDiffer
		}
		return err
	}
	matched, err := in.log.FindChecksum(in.name, file.Checksum())
	if err != nil && !logUnusable(err) {
		return fmt.Errorf("find the file's position in the log: %w", err)
	}
	if !matched.IsZero() && known {
		if _, err = in.pagesFromLog(ctx, file, matched); errors.Is(err, ErrNotInLog) {
			matched = walstream.Position{}
		} else if err != nil {
			return err
		}
	}
	if !matched.IsZero() {
		s.Content, s.matched, s.LogSuffices = reconcile.EarlierState, matched, true
		return nil
	}
	if known && !resized && len(changed) <= maxDamagedPages && !slices.Contains(changed, 1) {
		s.Content, s.differing = reconcile.FewPagesDiffer, changed
	}
	s.commits, s.exact, s.mostlyLogged = 1, false, known && 2*len(changed) <= int(in.table.PageCount())
	return nil
}

// pageCheck is [capture.Below], which also lets SQLite reject the file, or the cheaper [capture.BelowFenced].
type pageCheck func(ctx context.Context, db *sqlitedb.DB, frame uint32, table *pagesum.Table, sampleSize uint32) ([]uint32, error)

// mismatchedPages compares a sample of the main file's pages with their stored checksums, and returns pages
// that differ, up to a fixed limit. The pages argument is the approximate sample size. The stored checksums
// must describe the database's current content.
func (in *inspector) mismatchedPages(ctx context.Context, check pageCheck, pages uint32) ([]uint32, error) {
	header, err := in.file.Header(ctx)
	if err != nil {
		return nil, err
	}
	return check(ctx, in.file, header.MaxFrame, in.table, pages)
}

// checkpointIntact reports whether the main file still has the pages that a complete checkpoint copied from the frames after
// the given one. The stored checksums do not cover those pages. Without such a checkpoint it returns true, because readers
// then use the WAL. The database must be fenced.
func (in *inspector) checkpointIntact(ctx context.Context, after uint32) (bool, error) {
	header, err := in.file.Header(ctx)
	if err != nil || in.file.Index().Backfill() != header.MaxFrame {
		return err == nil, err
	}
	size := in.file.PageSize()
	want, got := make([]byte, size), make([]byte, size)
	for no, offset := range in.newestImages(header, after) {
		if ctx.Err() != nil {
			break
		}
		if no == 0 {
			continue
		}
		_, walErr := in.file.Wal().ReadAt(want, offset)
		_, mainErr := in.file.Main().ReadAt(got, int64(no-1)*int64(size))
		if err := errors.Join(walErr, mainErr); err != nil || pagesum.Page(no, got) != pagesum.Page(no, want) {
			return false, ignore(err, io.EOF)
		}
	}
	return ctx.Err() == nil, ctx.Err()
}

// newestImages yields the number of each page in the frames after the given one, and the WAL offset of its newest image.
// It omits pages beyond the end of the database. Number 0 means that the WAL index does not cover a frame.
func (in *inspector) newestImages(header sqlitefile.IndexHeader, after uint32) iter.Seq2[uint32, int64] {
	return func(yield func(uint32, int64) bool) {
		seen := map[uint32]bool{}
		for frame := header.MaxFrame; frame > after; frame-- {
			no := in.file.Index().PageNo(frame)
			if no > header.PageCount || seen[no] {
				continue
			}
			seen[no] = true
			if !yield(no, sqlitefile.FrameOffset(frame, in.file.PageSize())+sqlitefile.FrameHeaderSize) {
				return
			}
		}
	}
}

// firstPageMatches reports whether page 1 matches the checksum table. It returns true if table is nil.
func (in *inspector) firstPageMatches(ctx context.Context, table *pagesum.Table) (bool, error) {
	if table == nil {
		return true, nil
	}
	page1, _, err := in.replicaFirstPage(ctx)
	return err == nil && pagesum.Page(1, page1) == table.Get(1), err
}

// firstPage returns page 1 as readers see it, and the size of the database in pages. Writers must be locked
// out.
func (in *inspector) firstPage(ctx context.Context) (page1 []byte, count uint32, err error) {
	snapshot, err := in.file.Snapshot(ctx, true)
	if err != nil {
		return nil, 0, err
	}
	defer func() { err = errors.Join(err, snapshot.Close()) }()
	page1 = make([]byte, snapshot.PageSize())
	return page1, snapshot.PageCount(), snapshot.ReadPage(1, page1)
}

// replicaFirstPage is like firstPage, but needs no SQLite connection for an intact replica. Opening one
// parses the schema, which is most of the time that a failover spends on a small database.
func (in *inspector) replicaFirstPage(ctx context.Context) (page1 []byte, count uint32, err error) {
	if replaced, _ := in.file.Replaced(); !replaced {
		if page1, ok := in.readFirstPage(); ok && pagesum.Page(1, page1) == in.table.Get(1) {
			return page1, in.table.PageCount(), nil
		}
	}
	return in.firstPage(ctx)
}

// readFirstPage reads page 1 directly from the main file or the WAL. It returns false if a read fails or a header is not
// as expected, in which case SQLite must read the page. Writers must be locked out.
func (in *inspector) readFirstPage() (page1 []byte, ok bool) {
	index := in.file.Index()
	h, ok := index.Header()
	page1 = make([]byte, in.file.PageSize())
	if _, err := in.file.Main().ReadAt(page1, 0); err != nil || !ok {
		return nil, false
	}
	if index.Backfill() == h.MaxFrame {
		return page1, true
	}
	// SQLite rejects a main file without a valid header, even if the WAL has page 1.
	if _, err := sqlitefile.ParseDBHeader(page1); err != nil || h.PageCount != in.table.PageCount() {
		return nil, false
	}
	frame, err := index.Lookup(1, h.MaxFrame)
	if err == nil && frame != 0 {
		_, err = in.file.Wal().ReadAt(page1, sqlitefile.FrameOffset(frame, in.file.PageSize())+sqlitefile.FrameHeaderSize)
	}
	return page1, err == nil
}

// logSuffices reports whether the local transaction log has all the pages needed to repair the database file.
func (in *inspector) logSuffices(ctx context.Context) (bool, error) {
	_, _, err := in.diffFromLog(ctx)
	return err == nil, ignore(err, ErrNotInLog)
}

// diffFromLog builds one transaction that repairs the database file, bringing it to the newest commit in the
// transaction log. It also returns the checksums of the file's present pages.
func (in *inspector) diffFromLog(ctx context.Context) (rest *walstream.Txn, file *pagesum.Table, err error) {
	if !in.history.exists() {
		return nil, nil, ErrNotInLog
	}
	if file, err = in.readSums(ctx); err == nil {
		rest, err = in.pagesFromLog(ctx, file, in.log.First(in.name))
	}
	return rest, file, err
}

// pagesFromLog returns one transaction with the pages that were logged after a position and that differ from
// the file, whose page checksums the caller passes. If those pages would not produce the content of the newest
// commit, even with the schema version of that commit, the error is [ErrNotInLog].
func (in *inspector) pagesFromLog(ctx context.Context, file *pagesum.Table, after walstream.Position) (*walstream.Txn, error) {
	last, _ := in.log.LastHeader(in.name)
	rest := &walstream.Txn{Header: last, Pages: walstream.NoPages}
	rest.Kind, rest.Pre, rest.PageCount = walstream.KindPages, walstream.Position{}, file.PageCount()
	all, err := apply.Coalesce(in.log.Since(in.name, after), 0)
	switch {
	case logUnusable(err):
		return nil, errors.Join(ErrNotInLog, err)
	case err != nil:
		return nil, err
	case all != nil && all.Kind == walstream.KindPages:
		differs := func(p walstream.Page) bool { return pagesum.Page(p.No, p.Data) != file.Get(p.No) }
		rest.PageCount, rest.Pages = all.PageCount, filterPages(all.Pages, differs)
	}
	result := file.Clone()
	update := result.Begin(rest.PageCount, nil)
	for page, err := range rest.Pages {
		if err != nil {
			return nil, err
		}
		update.Set(page.No, pagesum.Page(page.No, page.Data))
	}
	update.Commit(last.Post)
	if got := result.Checksum(); got != last.Post.Checksum {
		want := got.XOR(result.Get(1)).XOR(last.Post.Checksum)
		page1, _, err := in.firstPage(ctx)
		if err != nil || !undoRenewal(page1, want) {
			return nil, fmt.Errorf("%w: the available pages yield checksum %s, but the log ends at %s", ErrNotInLog, got, last.Post)
		}
		sqlitefile.Normalise(page1)
		update = result.Begin(rest.PageCount, nil)
		update.Set(1, want)
		update.Commit(last.Post)
		others := filterPages(rest.Pages, func(p walstream.Page) bool { return p.No != 1 })
		rest.Pages = func(yield func(walstream.Page, error) bool) {
			if yield(walstream.Page{No: 1, Data: page1}, nil) {
				others(yield)
			}
		}
	}
	if want := in.tableAt(last.Post); want != nil {
		if left := differingPages(result, want); len(left) > 0 {
			return nil, fmt.Errorf("%w: it lacks page %d", ErrNotInLog, left[0])
		}
	}
	return rest, nil
}
