package dbfile

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pull"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
	"golang.org/x/sys/unix"
)

// ExamineBytes is the number of bytes that [Database.Examine] verifies in one read transaction. It is small
// because an open read transaction prevents the WAL from restarting.
const ExamineBytes = 4 << 20

// maxExamineYield limits the time for which [Database.Examine] yields a slow disk to applications, so that the
// verification of a large database still ends within its time limit.
const maxExamineYield = 10 * time.Minute

// SettleWait limits how long Examine waits while the replica is being reconciled with the log or repaired.
const SettleWait = 30 * time.Second

// Examine reads every page from disk and compares it with its stored checksum. It works in chunks, each under
// its own snapshot. After each chunk, it passes the elapsed time to the callback, which can pause to limit the
// load. While the replica's position is unknown, as during a repair, Examine waits up to [SettleWait].
func (d *Database) Examine(ctx context.Context, rest func(context.Context, time.Duration)) (*Report, error) {
	e := &Report{}
	waited := time.Now()
	var yielded time.Duration
	for next := uint32(1); next == 1 || next <= e.Total; {
		started := time.Now()
		loaded := yielded < maxExamineYield && d.rereadGently(ctx, next)
		yielded, started = yielded+time.Since(started), time.Now()
		after, err := d.examinePart(ctx, next, loaded, e)
		if errors.Is(err, ErrUnsettled) && ctx.Err() == nil && time.Since(waited) < SettleWait {
			backoff.Sleep(ctx, backoff.MinDelay)
			continue
		}
		if err != nil {
			return e, fmt.Errorf("read %s from disk: %w", d.Path, err)
		}
		next, waited = after, time.Now()
		rest(ctx, time.Since(started))
	}
	return e, nil
}

// Recheck rereads the damaged pages of an earlier report, and returns those that are still damaged.
func (d *Database) Recheck(ctx context.Context, found *Report) (left *Report, err error) {
	if found.Unlisted > 0 { // The report does not list all damaged pages, so verify the whole file.
		return d.Examine(ctx, AtHalfSpeed)
	}
	fenced := d.mustBeFenced()
	s, err := d.Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	left = &Report{Position: s.Position, Total: s.Sums.PageCount()}
	buf, want := make([]byte, s.PageSize), make([]walstream.Checksum, 1)
	for no := range found.Damaged {
		if s.Sums.Entries(no, want) == 0 {
			if s.PageCount >= no {
				left.Add(no, found.Damaged[no])
			}
			continue
		}
		if what := CheckPage(no, s.PageCount, want[0], buf, s.ReadPages); what != "" {
			left.Add(no, what)
		} else if no == 1 && fenced && d.lostMark(buf) {
			left.Add(no, MarkGone)
		}
	}
	return left, nil
}

// rereadGently replaces [Database.prefetch] for the chunk at page first while applications commit on this node, because
// its readahead would stall them on a slow disk. It reports whether it has done so.
func (d *Database) rereadGently(ctx context.Context, first uint32) bool {
	file, ok := d.borrow()
	if !ok {
		return false
	}
	defer d.borrowers.Done()
	offset := int64(first-1) * int64(file.PageSize())
	if d.Pacer.observe(CopyRead).urgent() || unix.Fadvise(int(file.Main().Fd()), offset, ExamineBytes, unix.FADV_DONTNEED) != nil {
		return false
	}
	d.Pacer.load(ctx, CopyRead, first)
	return true
}

// examinePart verifies one chunk, starting at page first, and returns the number of the next page. loaded is the result of
// [Database.rereadGently].
func (d *Database) examinePart(ctx context.Context, first uint32, loaded bool, e *Report) (next uint32, err error) {
	fenced := d.mustBeFenced()
	s, err := d.Snapshot(ctx)
	if err != nil {
		return first, err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	size := s.PageSize
	sums := make([]walstream.Checksum, max(ExamineBytes/size, 1))
	sums = sums[:s.Sums.Entries(first, sums)]
	e.Position, e.Total = s.Position, s.Sums.PageCount()
	if !loaded {
		if err := d.prefetch(first, size, e); err != nil {
			return first, err
		}
	}
	buf, ahead := make([]byte, size), pull.NewReadAhead(s)
	for i, want := range sums {
		no := first + uint32(i)
		if no%256 == 0 && ctx.Err() != nil {
			return no, ctx.Err()
		}
		e.Read++
		if what := CheckPage(no, s.PageCount, want, buf, ahead.Read); what != "" {
			e.Add(no, what)
		} else if no == 1 && fenced && d.lostMark(buf) {
			e.Add(no, MarkGone)
		}
	}
	if next = first + uint32(len(sums)); next > e.Total && s.PageCount > e.Total {
		e.Add(e.Total+1, fmt.Sprintf("the database has %d pages instead of %d", s.PageCount, e.Total))
	}
	d.Counts.AuditedPages.Add(float64(len(sums)))
	return next, nil
}

// prefetch makes the kernel reread the pages that are about to be verified, so that verification sees the disk
// and not a cached copy. It evicts those pages from the page cache and then requests readahead for them.
func (d *Database) prefetch(first, size uint32, e *Report) error {
	part := uint64(max(ExamineBytes/size, 1))
	e.PrefetchedTo = max(e.PrefetchedTo, uint64(first))
	for ; e.PrefetchedTo < uint64(first)+prefetchChunks*part && e.PrefetchedTo <= uint64(e.Total); e.PrefetchedTo += part {
		for _, advice := range []int{unix.FADV_DONTNEED, unix.FADV_WILLNEED} {
			if err := unix.Fadvise(int(d.File.Main().Fd()), int64(e.PrefetchedTo-1)*int64(size), int64(part)*int64(size),
				advice); err != nil {
				return fmt.Errorf("reread pages: %w", err)
			}
		}
	}
	return nil
}

// prefetchChunks is the number of chunks to read ahead, which keeps the disk busy during verification.
const prefetchChunks = 3

// AtHalfSpeed throttles [Database.Examine] to half speed: after each chunk, it sleeps as long as that chunk
// took.
func AtHalfSpeed(ctx context.Context, took time.Duration) { backoff.Sleep(ctx, took) }

// mustBeFenced reports whether the database is expected to carry the fence mark, as a replica does. The fence
// mark is a read-only flag in the database header.
func (d *Database) mustBeFenced() bool {
	d.content.Lock()
	defer d.content.Unlock()
	return d.state.isOpen() && d.capture == nil && d.replica.Fenced()
}

// lostMark reports whether page 1 of a database that was fenced before the snapshot lacks the fence mark, and no
// promotion explains that. A promotion records that it expects writers, clears the mark, and only then releases the lock.
func (d *Database) lostMark(page1 []byte) bool {
	if sqlitefile.Mark(page1) == sqlitefile.MarkFenced {
		return false
	}
	d.content.Lock()
	defer d.content.Unlock()
	return d.state.isOpen() && d.capture == nil && !d.replica.Record().Open && d.replica.Fenced()
}
