package apply

import (
	"context"
	"errors"
	"fmt"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/nudge"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Apply applies the transaction that follows the applied position, so that
// every reader that begins after Apply returned sees it. It is not durable then.
// Errors: [ErrUnsettled], [ErrGap], [ErrChecksum], [ErrPageSize], [ErrMalformed],
// [ErrNotFenced], what the pages' walk returns, and what the file system says.
// After any error the copy is as before, and applying can go on.
func (r *Replica) Apply(ctx context.Context, t *walstream.Txn) error {
	return r.applyTxn(ctx, t, false)
}

// Repair is Apply for a transaction that holds whatever pages differ, whatever
// position it begins at; the copy is at t.Post afterwards. The table has the
// checksums of what the copy really holds.
func (r *Replica) Repair(ctx context.Context, t *walstream.Txn) error {
	return r.applyTxn(ctx, t, true)
}

func (r *Replica) applyTxn(ctx context.Context, t *walstream.Txn, repair bool) error {
	r.apply.Lock()
	defer r.apply.Unlock()
	if err := r.checkLocked(t, repair); err != nil {
		return fmt.Errorf("apply %s to %s: %w", t.Post, r.c.DB.Path(), err)
	}
	var err error
	if repair {
		err = r.coverLocked()
	}
	if err == nil && t.Kind == walstream.KindPages {
		err = r.writeLocked(ctx, t)
	} else if err == nil {
		r.c.Table.Begin(r.c.Table.PageCount(), r.apply.update).Commit(t.Post)
	}
	if err != nil {
		err = errors.Join(err, r.apply.w.Abort())
		return fmt.Errorf("apply %s to %s: %w", t.Post, r.c.DB.Path(), err)
	}
	if repair {
		r.apply.doubt = DoubtNothing
	}
	r.setApplied(t.Post)
	nudge.Send(r.kick)
	return nil
}

// coverLocked has pages copied again that lie in the WAL, and that somebody has written over in the file since
// they were copied: they would come to light once the WAL begins anew.
func (r *Replica) coverLocked() error {
	count, err := r.apply.w.PageCount()
	if err != nil {
		return err
	}
	if pages, err := r.apply.w.Cover(); err != nil || pages == 0 {
		return err
	}
	_, err = r.apply.w.Commit(count, false)
	return err
}

// checkLocked refuses what can't be applied here and now.
func (r *Replica) checkLocked(t *walstream.Txn, repair bool) error {
	at := r.Applied()
	switch {
	case !r.apply.w.Held(), r.apply.clean: // clean: the record could not be changed yet
		return ErrNotFenced
	case !repair && at.IsZero():
		return ErrUnsettled
	case !repair && t.Pre != at:
		return fmt.Errorf("%w: it begins at %s, the copy is at %s", ErrGap, t.Pre, at)
	}
	switch t.Kind {
	case walstream.KindPages:
		return r.checkPages(t)
	case walstream.KindEpoch:
		if has := r.c.Table.Checksum(); t.Post.Checksum != has {
			return fmt.Errorf("%w: epoch record says %s, the copy has %s", ErrChecksum, t.Post.Checksum, has)
		}
		return nil
	}
	return fmt.Errorf("%w: kind %d", ErrMalformed, t.Kind)
}

func (r *Replica) checkPages(t *walstream.Txn) error {
	if t.PageSize != r.c.DB.PageSize() {
		return fmt.Errorf("%w: %d, the copy has %d", ErrPageSize, t.PageSize, r.c.DB.PageSize())
	}
	if t.Pages == nil || t.PageCount == 0 || t.PageCount > pagesum.MaxPages {
		return fmt.Errorf("%w: database of %d pages, or none in the transaction", ErrMalformed, t.PageCount)
	}
	return nil
}

// writeLocked writes the pages as frames, compares the checksum, and only then
// publishes. An error leaves frames without a commit behind, for Abort.
func (r *Replica) writeLocked(ctx context.Context, t *walstream.Txn) error {
	u := r.c.Table.Begin(t.PageCount, r.apply.update)
	r.apply.update = u
	lockByte, last, written := sqlitefile.LockBytePage(t.PageSize), uint32(0), false
	for p, err := range t.Pages {
		if err == nil {
			err = ctx.Err()
		}
		if err != nil {
			return fmt.Errorf("read pages: %w", err)
		}
		if p.No <= last || p.No > t.PageCount || uint32(len(p.Data)) != t.PageSize {
			return fmt.Errorf("%w: page %d of %d bytes after page %d, of %d pages", ErrMalformed, p.No, len(p.Data), last,
				t.PageCount)
		}
		if last == 0 && p.No != 1 && r.apply.w.Header().MaxFrame == 0 {
			// Each WAL of a copy begins with the mark: so it is told from the WAL of another file that is put below it.
			if err := r.page1Locked(); err != nil {
				return err
			}
		}
		last = p.No
		if p.No == lockByte {
			continue
		}
		u.Set(p.No, pagesum.Page(p.No, p.Data))
		if err := r.pageLocked(p); err != nil {
			return err
		}
		written = true
	}
	// The checksum may be known only now that the pages were walked.
	if got := u.Checksum(); got != t.Post.Checksum {
		return fmt.Errorf("%w: the transaction says %s, the copy would have %s", ErrChecksum, t.Post.Checksum, got)
	}
	if err := r.commitLocked(t.PageCount, written); err != nil {
		return err
	}
	u.Commit(t.Post)
	return nil
}

// pageLocked writes one page; page 1 with the mark.
func (r *Replica) pageLocked(p walstream.Page) error {
	data := p.Data
	if p.No == 1 {
		data = r.bufferLocked()
		copy(data, p.Data)
		sqlitefile.SetMark(data, sqlitefile.MarkFenced)
	}
	return r.apply.w.Page(p.No, data)
}

// bufferLocked returns memory for page 1, used again until nothing is applied for
// a while.
func (r *Replica) bufferLocked() []byte {
	if r.apply.page1 == nil {
		r.apply.page1 = make([]byte, r.c.DB.PageSize())
	}
	return r.apply.page1
}

// commitLocked publishes what was written. A transaction that only changes the
// size needs a frame to say so in: page 1 as it is.
func (r *Replica) commitLocked(pageCount uint32, written bool) error {
	if !written {
		now, err := r.apply.w.PageCount()
		if err != nil || now == pageCount {
			return err
		}
		if err := r.page1Locked(); err != nil {
			return err
		}
	}
	_, err := r.apply.w.Commit(pageCount, false)
	return err
}

// page1Locked adds page 1 as it is to the transaction.
func (r *Replica) page1Locked() error {
	page1 := r.bufferLocked()
	if err := r.apply.w.ReadPage(1, page1); err != nil {
		return err
	}
	return r.apply.w.Page(1, page1)
}
