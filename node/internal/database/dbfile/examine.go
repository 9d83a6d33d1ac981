package dbfile

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/node/internal/host/backoff"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pull"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
	"golang.org/x/sys/unix"
)

// ExamineBytes is how much of a database is read under one snapshot: a snapshot
// keeps the WAL from restarting, so none lasts long.
const ExamineBytes = 4 << 20

// SettleWait bounds how long an examination waits for a copy that is repaired
// or opened.
const SettleWait = 30 * time.Second

// Examine reads every page of the database as it is on disk and compares it with
// what the table of page checksums says, part by part, each at a position of its
// own. After each part it calls rest with the time that the part took. A copy
// that is not settled is waited for.
func (d *Database) Examine(ctx context.Context, rest func(context.Context, time.Duration)) (*Report, error) {
	e := &Report{}
	waited := time.Now()
	for next := uint32(1); next == 1 || next <= e.Total; {
		started := time.Now()
		after, err := d.examinePart(ctx, next, e)
		if errors.Is(err, ErrUnsettled) && ctx.Err() == nil && time.Since(waited) < SettleWait {
			backoff.Wait(ctx, backoff.First)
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

// Again reads the pages that were found damaged once more.
func (d *Database) Again(ctx context.Context, found *Report) (left *Report, err error) {
	if found.More > 0 { // some are not known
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
		if what := OfPage(no, s.PageCount, want[0], buf, s.ReadPages); what != "" {
			left.Add(no, what)
		} else if no == 1 && fenced && d.mustBeFenced() && sqlitefile.Mark(buf) != sqlitefile.MarkFenced {
			left.Add(no, MarkGone)
		}
	}
	return left, nil
}

// examinePart reads the pages from first on, as many as one part has, and
// returns the page after them.
func (d *Database) examinePart(ctx context.Context, first uint32, e *Report) (next uint32, err error) {
	fenced := d.mustBeFenced()
	s, err := d.Snapshot(ctx)
	if err != nil {
		return first, err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	size := s.PageSize
	sums := make([]walstream.Checksum, max(ExamineBytes/size, 1))
	sums = sums[:s.Sums.Entries(first, sums)]
	fenced = fenced && d.mustBeFenced() // it may be opened for writing meanwhile
	e.Position, e.Total = s.Position, s.Sums.PageCount()
	if err := d.fetchAhead(first, size, e); err != nil {
		return first, err
	}
	buf, ahead := make([]byte, size), pull.NewReadAhead(s)
	for i, want := range sums {
		no := first + uint32(i)
		if no%256 == 0 && ctx.Err() != nil {
			return no, ctx.Err()
		}
		e.Read++
		if what := OfPage(no, s.PageCount, want, buf, ahead.Read); what != "" {
			e.Add(no, what)
		} else if no == 1 && fenced && sqlitefile.Mark(buf) != sqlitefile.MarkFenced {
			e.Add(no, MarkGone)
		}
	}
	if next = first + uint32(len(sums)); next > e.Total && s.PageCount > e.Total {
		e.Add(e.Total+1, fmt.Sprintf("the database has %d pages instead of %d", s.PageCount, e.Total))
	}
	d.Counts.AuditedPages.Add(float64(len(sums)))
	return next, nil
}

// fetchAhead has the kernel read the next parts from disk, the one that begins with
// first among them. What it has in memory already proves nothing about the disk.
func (d *Database) fetchAhead(first, size uint32, e *Report) error {
	part := uint64(max(ExamineBytes/size, 1))
	e.Asked = max(e.Asked, uint64(first))
	for ; e.Asked < uint64(first)+partsAhead*part && e.Asked <= uint64(e.Total); e.Asked += part {
		for _, advice := range []int{unix.FADV_DONTNEED, unix.FADV_WILLNEED} {
			if err := unix.Fadvise(int(d.File.Main().Fd()), int64(e.Asked-1)*int64(size), int64(part)*int64(size),
				advice); err != nil {
				return fmt.Errorf("read pages anew: %w", err)
			}
		}
	}
	return nil
}

// partsAhead keeps the disk busy while a part is looked at, and after it.
const partsAhead = 3

// AtHalfSpeed rests for as long as the work before took.
func AtHalfSpeed(ctx context.Context, took time.Duration) { backoff.Wait(ctx, took) }

// mustBeFenced tells whether page 1 has to say read-only.
func (d *Database) mustBeFenced() bool {
	d.content.Lock()
	defer d.content.Unlock()
	return d.opened != nil && d.capture == nil && d.Replica.Fenced()
}
