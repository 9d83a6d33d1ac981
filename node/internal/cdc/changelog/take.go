package changelog

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/rows"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// maxKeyedRows limits how many rows one transaction may change in a table whose primary key is not its
// rowid. Those rows are buffered in memory.
const mostRows = 1_000_000

// ingest processes the logged transactions up to the committed position. It bridges a gap in the
// transaction log with catchUpByDiff, and resets the change log if a transaction cannot be converted to
// events.
func (f *Feed) take(ctx context.Context, final walstream.Position) error {
	if f.cfg.Log.Last(f.cfg.Name).Epoch < final.Epoch {
		return nil // the local log has not reached that epoch, so its tail may have diverged
	}
	err := f.takeLogged(ctx, final)
	switch {
	case err == nil || ctx.Err() != nil:
		return nil
	case errors.Is(err, txlog.ErrTruncated), errors.Is(err, txlog.ErrNotOnLine):
		return f.takeDifference(ctx)
	case errors.Is(err, rows.ErrAnew):
		return f.anew(ctx, f.list, f.at, "the database has pages of another size")
	case errors.Is(err, rows.ErrCorrupt), errors.Is(err, rows.ErrMany), errors.Is(err, errLarge),
		errors.Is(err, rows.ErrDefault):
		return f.anew(ctx, f.list, f.at, err.Error())
	}
	return err
}

func (f *Feed) takeLogged(ctx context.Context, final walstream.Position) error {
	for txn, err := range f.cfg.Log.Since(f.cfg.Name, f.at) { // no lock needed: only this goroutine modifies f.at
		if err != nil {
			return err
		}
		if txn.Post.Compare(final) > 0 || ctx.Err() != nil {
			return nil
		}
		if err := f.transaction(txn, false); err != nil {
			return err
		}
		if f.copy.fresh.size > writeBytes || time.Since(f.pending) > writeAfter {
			if err := f.write(false); err != nil {
				return err
			}
		}
	}
	return nil
}

// ingestTxn appends the events of txn to the change log and advances the private copy. merged means that
// other nodes may have several transactions in place of txn.
func (f *Feed) transaction(txn *walstream.Txn, merged bool) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.pending.IsZero() {
		f.pending = time.Now()
	}
	if txn.Kind != walstream.KindPages {
		f.at = txn.Post
		return nil
	}
	if int(txn.PageSize) != f.copy.size {
		return rows.ErrAnew
	}
	after, err := f.copy.after(txn)
	if err != nil {
		return err
	}
	if f.list.size > fileBytes {
		if err := f.list.turn(f.at, ""); err != nil {
			return err
		}
	}
	w := newWriter(f, txn)
	w.head.Merged = merged
	defer w.later.reset()
	keyed := rows.Keyed{Emit: w.emit, Most: mostRows}
	err = f.tracker.Next(f.copy, after, after.written, keyed.Add)
	if err == nil {
		err = keyed.Flush()
	}
	if err == nil {
		err = w.end()
	}
	if err != nil {
		return errors.Join(err, f.list.undo())
	}
	f.copy.become(after)
	f.at, f.time = txn.Post, txn.Time
	return nil
}

// errDiverged means that a snapshot's position turned out not to be on the committed timeline.
var errMoved = errors.New("the database went back while it was read")

// awaitCommitted blocks until at is durable on a quorum. It returns errDiverged if the transaction log does
// not contain at by then.
func (f *Feed) await(ctx context.Context, at walstream.Position) error {
	for {
		grown := f.cfg.Log.Notify(f.cfg.Name)
		final, more := f.cfg.Database.Final()
		if final.Compare(at) >= 0 && f.cfg.Log.Last(f.cfg.Name).Epoch >= final.Epoch {
			if stands, ok := f.cfg.Log.Floor(f.cfg.Name, at); !ok || stands != at {
				return fmt.Errorf("%w: it stood at %v", errMoved, at)
			}
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-grown:
		case <-more:
		}
	}
}
