package apply

import (
	"context"
	"errors"
	"fmt"

	"github.com/lsnode/lsnode/internal/sys/notify"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Apply applies t, which must start at the applied position. Every read that begins after Apply returns
// sees t, but t is not yet durable.
//
// Errors include [ErrUnsettled], [ErrGap], [ErrChecksum], [ErrPageSize], [ErrMalformed], [ErrNotFenced],
// and those of t.Pages, ctx and the file system. After an error, readers see no part of t and Apply may be
// called again.
func (r *Replica) Apply(ctx context.Context, t *walstream.Txn) error {
	return r.applyTxn(ctx, t, false)
}

// Repair is like [Replica.Apply], but works from any position. The transaction must contain every page that
// differs between the replica and the desired result.
//
// The page checksums in Config.Table must match the replica's current content.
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
		err = r.rewriteOverwrittenLocked()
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
		r.expediteCheckpoint() // the database file itself may still be damaged
	}
	r.setApplied(t.Post)
	notify.Signal(r.kick)
	return nil
}

// rewriteOverwrittenLocked repairs pages that another process overwrote in the database file. If the WAL still
// has a good copy of such a page, it commits that copy again, so that the next checkpoint restores the page.
func (r *Replica) rewriteOverwrittenLocked() error {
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

// checkLocked returns an error if t cannot be applied in the replica's current state.
func (r *Replica) checkLocked(t *walstream.Txn, repair bool) error {
	at := r.Applied()
	switch {
	// Reject the transaction if we do not hold the write lock. Also reject it until Fence has cleared the
	// previous run's clean-shutdown flag from the state file. Otherwise, a crash during this write would later
	// look like a clean shutdown.
	case !r.apply.w.Held(), r.apply.clean:
		return ErrNotFenced
	case !repair && at.IsZero():
		return ErrUnsettled
	case !repair && t.Pre != at:
		return fmt.Errorf("%w: it starts at %s, but the replica is at %s", ErrGap, t.Pre, at)
	}
	switch t.Kind {
	case walstream.KindPages:
		return r.checkPages(t)
	case walstream.KindEpoch:
		if has := r.c.Table.Checksum(); t.Post.Checksum != has {
			return fmt.Errorf("%w: epoch record has %s, but the replica has %s", ErrChecksum, t.Post.Checksum, has)
		}
		return nil
	}
	return fmt.Errorf("%w: kind %d", ErrMalformed, t.Kind)
}

func (r *Replica) checkPages(t *walstream.Txn) error {
	if t.PageSize != r.c.DB.PageSize() {
		return fmt.Errorf("%w: %d, but the replica has %d", ErrPageSize, t.PageSize, r.c.DB.PageSize())
	}
	if t.Pages == nil || t.PageCount == 0 || t.PageCount > pagesum.MaxPages {
		return fmt.Errorf("%w: database of %d pages, or no pages in the transaction", ErrMalformed, t.PageCount)
	}
	return nil
}

// writeLocked writes the pages of t as WAL frames, verifies the checksum, and only then commits. After an
// error the caller must call Abort to discard the uncommitted frames.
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
			// Start each WAL with page 1, which carries the replica's read-only flag. If someone later copies a
			// writable database over the replica, the WAL has the flag but the database file does not.
			// [sqlitefile.Stray] detects the overwrite by that mismatch.
			if err := r.rewritePage1Locked(); err != nil {
				return err
			}
		}
		last = p.No
		if p.No == lockByte {
			continue
		}
		u.Set(p.No, pagesum.Page(p.No, p.Data))
		if err := r.writePageLocked(p); err != nil {
			return err
		}
		written = true
	}
	// Compare only now, because the page iterator may set t.Post.Checksum as it finishes.
	if got := u.Checksum(); got != t.Post.Checksum {
		return fmt.Errorf("%w: the transaction has %s, but the replica would have %s", ErrChecksum, t.Post.Checksum, got)
	}
	if err := r.commitLocked(t.PageCount, written); err != nil {
		return err
	}
	u.Commit(t.Post)
	return nil
}

// writePageLocked writes one page to the WAL. In page 1 it sets the fence mark, the header flag that makes
// SQLite treat the database as read-only.
func (r *Replica) writePageLocked(p walstream.Page) error {
	data := p.Data
	if p.No == 1 {
		data = r.bufferLocked()
		copy(data, p.Data)
		sqlitefile.SetMark(data, sqlitefile.MarkFenced)
	}
	return r.apply.w.Page(p.No, data)
}

// bufferLocked returns a buffer for page 1, which is reused until the replica becomes idle.
func (r *Replica) bufferLocked() []byte {
	if r.apply.page1 == nil {
		r.apply.page1 = make([]byte, r.c.DB.PageSize())
	}
	return r.apply.page1
}

// commitLocked commits the written frames. A transaction that only changes the database size still needs a
// commit frame, so it rewrites page 1 unchanged.
func (r *Replica) commitLocked(pageCount uint32, written bool) error {
	if !written {
		now, err := r.apply.w.PageCount()
		if err != nil || now == pageCount {
			return err
		}
		if err := r.rewritePage1Locked(); err != nil {
			return err
		}
	}
	_, err := r.apply.w.Commit(pageCount, false)
	return err
}

// rewritePage1Locked adds the current page 1, unchanged, to the transaction.
func (r *Replica) rewritePage1Locked() error {
	page1 := r.bufferLocked()
	if err := r.apply.w.ReadPage(1, page1); err != nil {
		return err
	}
	return r.apply.w.Page(1, page1)
}
