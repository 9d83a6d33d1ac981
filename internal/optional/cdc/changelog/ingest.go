package changelog

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/internal/optional/rows"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// ingest turns the transactions up to the given position into change events.
//
// If some transactions are no longer available, it records their net effect instead. If a transaction cannot be
// expressed as events, for example because it is too large, clients must start over with all rows.
func (f *Feed) ingest(ctx context.Context, committed walstream.Position) error {
	if f.cfg.Log.Last(f.cfg.Name).Epoch < committed.Epoch {
		// This node's transaction log has not reached the latest epoch yet, so the log may end with
		// transactions that a failover has discarded. Emit no change events for now.
		return nil
	}
	err := f.ingestLogged(ctx, committed)
	switch {
	case err == nil || ctx.Err() != nil:
		return nil
	case errors.Is(err, txlog.ErrTruncated), errors.Is(err, txlog.ErrNotOnTimeline):
		return f.catchUpByDiff(ctx)
	case errors.Is(err, rows.ErrReplaced):
		return f.reset(ctx, f.store, f.at, "the database's page size changed")
	case errors.Is(err, rows.ErrCorrupt), errors.Is(err, errLarge), errors.Is(err, rows.ErrDefault):
		return f.reset(ctx, f.store, f.at, err.Error())
	}
	return err
}

func (f *Feed) ingestLogged(ctx context.Context, committed walstream.Position) error {
	for txn, err := range f.cfg.Log.Since(f.cfg.Name, f.at) { // no lock needed: only this goroutine modifies f.at
		if err != nil {
			return err
		}
		if txn.Post.Compare(committed) > 0 || ctx.Err() != nil {
			return nil
		}
		if err := f.ingestTxn(txn, false); err != nil {
			return err
		}
		if f.copy.spool.size > flushBytes || time.Since(f.pendingSince) > flushInterval {
			if err := f.flush(false); err != nil {
				return err
			}
		}
	}
	return nil
}

// ingestTxn appends the row changes of txn to the change log. It also applies txn to the copy of the database
// that f keeps for computing row changes.
//
// The second argument is true if txn is the net effect of several transactions that are no longer available.
func (f *Feed) ingestTxn(txn *walstream.Txn, merged bool) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.pendingSince.IsZero() {
		f.pendingSince = time.Now()
	}
	if txn.Kind != walstream.KindPages {
		f.at = txn.Post
		return nil
	}
	if int(txn.PageSize) != f.copy.size {
		return rows.ErrReplaced
	}
	after, err := f.copy.stage(txn)
	if err != nil {
		return err
	}
	if f.store.size > segmentBytes {
		if err := f.store.rotate(f.at, ""); err != nil {
			return err
		}
	}
	w := newWriter(f, txn)
	w.head.Merged = merged
	defer w.deferred.reset()
	keyed := rows.Keyed{Emit: w.emit, Moved: w.moved, TempDir: f.cfg.Dir}
	defer keyed.Close()
	f.tracker.TempDir = f.cfg.Dir
	err = f.tracker.Next(f.copy, after, after.written, keyed.Add)
	if err == nil {
		err = keyed.Flush()
	}
	before := f.tables
	if err == nil {
		// Readers check events against the schema without f.mu, so it must be current before they see the transaction.
		if w.schemaChanged || schemaCookie(f.copy) != schemaCookie(after) {
			f.setTables(f.tracker.Tables())
		}
		err = w.end()
	}
	if err != nil {
		f.setTables(before)
		return errors.Join(err, f.store.rollback())
	}
	f.copy.advance(after)
	f.stall.Store(nil) // Readers need not wait for the rest of the backlog.
	f.at, f.time = txn.Post, txn.Time
	return nil
}

// errDiverged means that a database snapshot was taken at a position that the transaction log does not contain,
// for example because a failover discarded that commit.
var errDiverged = errors.New("the database reverted to an earlier position while being read")

// awaitCommitted blocks until the given position is durable on a quorum. It returns errDiverged if the
// transaction log does not contain that position by then.
func (f *Feed) awaitCommitted(ctx context.Context, at walstream.Position) error {
	for {
		grown := f.cfg.Log.Notify(f.cfg.Name)
		committed, more := f.cfg.Database.Final()
		if committed.Compare(at) >= 0 && f.cfg.Log.Last(f.cfg.Name).Epoch >= committed.Epoch {
			if floor, ok := f.cfg.Log.Floor(f.cfg.Name, at); !ok || floor != at {
				return fmt.Errorf("%w: it was at %v", errDiverged, at)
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
