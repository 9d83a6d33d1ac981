package apply

import (
	"context"
	"errors"
	"fmt"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/nudge"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Fence makes the database one that only this Replica writes, and keeps it so:
// it takes the write lock, waiting until ctx ends for a transaction that is
// already being written, puts the mark on page 1, and makes it durable. Fencing a
// fenced Replica does nothing.
//
// Writers are kept out even if the mark cannot be committed. If the disk rejects the write (it is
// full), Fence returns that error, keeps the lock, and can be retried. If the files are in no state
// to take a commit, Fence does what [Replica.Revoke] does and returns an error that wraps
// [sqlitefile.ErrRevoked].
func (r *Replica) Fence(ctx context.Context) error { return r.FenceHeld(ctx, nil) }

// FenceHeld is Fence for a caller that holds the write lock of the DB already:
// the Replica takes it over, so that no one can write in between.
func (r *Replica) FenceHeld(ctx context.Context, held *sqlitedb.WriteLock) error {
	r.record.Lock()
	defer r.record.Unlock()
	r.apply.Lock()
	defer r.apply.Unlock()
	if err := r.fenceLocked(ctx, held); err != nil {
		return fmt.Errorf("fence %s: %w", r.c.DB.Path(), err)
	}
	return nil
}

func (r *Replica) fenceLocked(ctx context.Context, held *sqlitedb.WriteLock) error {
	err := r.acquireLocked(ctx, held)
	if err != nil && ctx.Err() != nil {
		return err
	}
	if err == nil {
		err = r.checkFilesLocked()
	}
	if err != nil {
		return r.revokeInsteadLocked(ctx, err)
	}
	// The mark matters most: it is tried whatever else fails.
	err = errors.Join(r.undoCleanLocked(), r.c.DB.AdmitReaders())
	if merr := r.markDurablyLocked(); merr != nil {
		if err = errors.Join(err, fmt.Errorf("write mark: %w", merr)); !diskError(merr) {
			return r.revokeInsteadLocked(ctx, err)
		}
	}
	return err
}

// markDurablyLocked sees to it that page 1 says read-only, also after a power loss.
func (r *Replica) markDurablyLocked() error {
	before := r.apply.w.Header()
	err := r.markLocked(sqlitefile.MarkFenced)
	if err == nil && r.apply.marked && r.apply.w.Header() == before {
		return nil // it was there
	}
	err = errors.Join(err, r.apply.w.SyncWAL())
	r.apply.marked = err == nil
	return err
}

// undoCleanLocked sees to it that nothing is applied while the record says that
// the end was clean. r.record is held as well.
func (r *Replica) undoCleanLocked() error {
	if !r.apply.clean {
		return nil
	}
	s := r.record.state.last
	s.clean, s.file = false, r.c.DB.Identity() // a clean end holds in any boot; this is the one that counts now
	if s.end = (sqlitedb.Written{}); r.apply.doubt == DoubtAll {
		s.end = uncompared
	}
	if err := r.record.state.record(s); err != nil {
		return err
	}
	r.apply.clean = false
	return nil
}

// acquireLocked takes the write lock, or takes over the one that the caller
// holds. A torn wal-index is recovered by SQLite.
func (r *Replica) acquireLocked(ctx context.Context, held *sqlitedb.WriteLock) (err error) {
	if r.apply.w.Held() {
		return nil
	}
	if held == nil { // a revocation that failed has kept the lock
		held, r.apply.lock = r.apply.lock, nil
	}
	for range 10 {
		lock := held
		if lock == nil {
			if lock, err = r.c.DB.LockWrite(ctx); err != nil {
				return err
			}
		}
		if err = r.apply.w.Acquire(ctx); err == nil {
			r.apply.lock = lock
			r.fenced.Store(true)
			nudge.Send(r.kick) // Run has slept while it could do nothing
			return nil
		}
		// The writer has given the lock up already, so a held one is of no use now.
		held = nil
		if err = errors.Join(err, lock.Release()); !errors.Is(err, sqlitefile.ErrTornIndex) {
			return err
		}
		r.c.Logger.Warn("wal-index is torn: a writer died; SQLite recovers it", "path", r.c.DB.Path())
		if rerr := r.c.DB.Recover(ctx); rerr != nil {
			return errors.Join(err, rerr)
		}
	}
	return err
}

// releaseLocked gives up the write lock, if it is held.
func (r *Replica) releaseLocked() error {
	if r.apply.lock == nil {
		return nil
	}
	err := errors.Join(r.apply.w.Release(), r.apply.lock.Release())
	r.apply.lock, r.apply.marked = nil, false
	r.fenced.Store(false)
	return err
}

// markLocked sees to it that page 1 has the mark, by a transaction of its own.
func (r *Replica) markLocked(mark byte) error {
	return writeMark(r.apply.w, r.bufferLocked(), mark)
}

// writeMark commits page 1 with a mark, unless it has it. buf is as long as a
// page.
func writeMark(w *sqlitefile.Writer, buf []byte, mark byte) error {
	if err := w.ReadPage(1, buf); err != nil {
		return err
	}
	if sqlitefile.Mark(buf) == mark {
		return nil
	}
	if _, err := sqlitefile.ParseDBHeader(buf); err != nil {
		return err // in the WAL this page would hide the header of a file that is still being written
	}
	sqlitefile.SetMark(buf, mark)
	return writePage1(w, buf)
}

// writePage1 commits page 1 alone.
func writePage1(w *sqlitefile.Writer, page1 []byte) error {
	count, err := w.PageCount()
	if err != nil {
		return err
	}
	if err := w.Page(1, page1); err != nil {
		return errors.Join(err, w.Abort())
	}
	if _, err := w.Commit(count, false); err != nil {
		return errors.Join(err, w.Abort())
	}
	return nil
}

// Unfence makes the database an ordinary one again: page 1 without the mark, then the
// write lock is released, and any client may write. It returns the place in the WAL
// behind all that was applied: capture resumes there. Connections that saw the mark
// stay read-only until they are reopened. On error the database is still fenced.
//
// It is not durable on return. After a power loss the mark may be back, or what was
// applied before may be missing, but then so is all that was written later: SQLite's
// first fsync of the WAL covers both. Only the record of it is durable: that the file
// is to be compared with the log.
//
// From then on the Replica knows nothing of the content: after fencing it again,
// Settle or Repair comes first, also after a restart of the process.
func (r *Replica) Unfence(ctx context.Context) (walstream.Place, error) {
	r.record.Lock()
	defer r.record.Unlock()
	r.apply.Lock()
	defer r.apply.Unlock()
	place, err := r.unfenceLocked(ctx)
	if err != nil {
		return walstream.Place{}, fmt.Errorf("unfence %s: %w", r.c.DB.Path(), err)
	}
	return place, nil
}

func (r *Replica) unfenceLocked(ctx context.Context) (walstream.Place, error) {
	if err := ctx.Err(); err != nil {
		return walstream.Place{}, err
	}
	if !r.apply.w.Held() {
		return walstream.Place{}, ErrNotFenced
	}
	// The record first: a position must not look like the last word on a file that
	// applications write to.
	if err := r.expectWritersLocked(); err != nil {
		return walstream.Place{}, err
	}
	if err := r.markLocked(sqlitefile.MarkWAL); err != nil {
		return walstream.Place{}, fmt.Errorf("write mark: %w", err)
	}
	h := r.apply.w.Header()
	place := r.c.DB.Place(h.Salt, h.MaxFrame, h.Cksum)
	r.apply.doubt = DoubtAll
	r.setApplied(walstream.Position{})
	return place, r.releaseLocked()
}

// Retire has whoever reads the copy be told that it is no database any more, so that he opens
// its path again: another file is about to be there, and he would see the old one for ever.
// The copy is fenced, and of no use afterwards.
func (r *Replica) Retire() error {
	r.apply.Lock()
	defer r.apply.Unlock()
	if !r.apply.w.Held() {
		return fmt.Errorf("retire %s: %w", r.c.DB.Path(), ErrNotFenced)
	}
	page1 := r.bufferLocked()
	clear(page1)
	if err := writePage1(r.apply.w, page1); err != nil {
		return fmt.Errorf("retire %s: %w", r.c.DB.Path(), err)
	}
	return nil
}

// Fenced tells whether this Replica holds the write lock. It never waits.
func (r *Replica) Fenced() bool { return r.fenced.Load() }

// Mark returns the mark that page 1 carries now, whoever put it there.
func (r *Replica) Mark() (byte, error) { return sqlitefile.CurrentMark(r.files) }
