package dbfile

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lsnode/lsnode/internal/core/database/reconcile"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// ErrNotInLog indicates that the log no longer has all the pages needed to repair a file.
var ErrNotInLog = errors.New("the log does not have all pages that differ")

// rollForward brings a replica to the end of the log using only the log. It returns repair = true if the
// log is not sufficient.
func (d *Database) rollForward(ctx context.Context, s *observation) (repair bool, err error) {
	switch {
	case !s.LogSuffices:
		return true, nil
	case s.matched.IsZero():
		err = d.RepairFromLog(ctx)
	default:
		if d.replica.Applied() != s.matched {
			d.replica.Settle(s.matched)
		}
		// Apply the remaining transactions from the log. The stored page checksums should then match the last
		// logged commit. If they do not, for example after an interrupted repair, recompute them from the
		// database file.
		if err = d.applyRest(ctx, s.last); err == nil && d.inspect.tableAt(s.last) == nil {
			if err = d.Rescan(ctx); err == nil && d.inspect.tableAt(s.last) == nil {
				err = apply.ErrChecksum
			}
		}
	}
	if !s.matched.IsZero() && d.state.get().Finding == reconcile.ApplyFailed {
		return false, nil // The next observation finds out why.
	}
	if errors.Is(err, ErrNotInLog) || logUnusable(err) {
		d.Logger.Warn("cannot roll the file forward to the end of the log; it will be repaired", "database", d.Name,
			"from", s.matched,
			"log", s.last, "reason", err)
		return true, nil
	}
	if err != nil {
		return false, fmt.Errorf("roll %s forward to the end of the log: %w", d.Path, err)
	}
	return false, nil
}

// logUnusable reports whether err means that the log cannot bring the file up to date.
func logUnusable(err error) bool {
	return slices.ContainsFunc([]error{
		txlog.ErrNotOnTimeline, txlog.ErrTruncated, apply.ErrChecksum, apply.ErrPageSize, apply.ErrNotOneLine,
	}, func(why error) bool { return errors.Is(err, why) })
}

// applyRest applies the logged transactions that the replica does not have yet. It merges them into one
// transaction, so that readers go straight to the newest state and see no intermediate one.
func (d *Database) applyRest(ctx context.Context, last walstream.Position) error {
	d.content.Lock()
	defer d.content.Unlock()
	applied := d.replica.Applied()
	if applied == last {
		return nil
	}
	txn, err := apply.Coalesce(d.TXLog.Since(d.Name, applied), 0)
	if err != nil || txn == nil {
		return err
	}
	return d.applyLocked(ctx, applied, txn)
}

// applyLocked applies a transaction to the replica, which is at pre. It notes a checksum mismatch for the next
// [Database.Settle].
func (d *Database) applyLocked(ctx context.Context, pre walstream.Position, txn *walstream.Txn) error {
	d.Progress.Expect(txn.Post)
	err := d.replica.Apply(ctx, txn)
	d.countApplied(pre, txn.Post, err)
	if errors.Is(err, apply.ErrChecksum) && !errors.Is(err, apply.ErrUnsettled) {
		d.state.note(reconcile.ApplyFailed)
	}
	return err
}

// ApplyLogged applies a transaction that is already in the log, and publishes the new position. It does nothing
// during [Database.HoldBack].
func (d *Database) ApplyLogged(ctx context.Context, txn *walstream.Txn) error {
	if d.HeldBack() {
		return nil
	}
	return d.applyVisibly(ctx, txn)
}

// applyVisibly applies a logged transaction, and publishes the new position.
func (d *Database) applyVisibly(ctx context.Context, txn *walstream.Txn) error {
	d.content.Lock()
	defer d.content.Unlock()
	if err := d.applyLocked(ctx, txn.Pre, txn); err != nil {
		return fmt.Errorf("apply transaction %s: %w", txn.Post, err)
	}
	d.Progress.SetVisible(txn.Post)
	return nil
}

// RepairFromLog brings a damaged or outdated replica up to date by overwriting its wrong pages with pages from
// the local transaction log.
//
// It returns [ErrNotInLog] if the log lacks a needed page, and [ErrAbsent] if no file is open. The caller must
// then fetch the data from elsewhere.
func (d *Database) RepairFromLog(ctx context.Context) error {
	if d.File == nil {
		return fmt.Errorf("roll %s forward: %w", d.Path, ErrAbsent)
	}
	rest, file, err := d.inspect.diffFromLog(ctx)
	if err != nil {
		return fmt.Errorf("roll %s forward: %w", d.Path, err)
	}
	d.content.Lock()
	defer d.content.Unlock()
	d.setSumsLocked(file)
	d.Progress.Expect(rest.Post)
	if err := errors.Join(d.replica.Repair(ctx, rest), d.replica.Sync(ctx)); err != nil {
		return err
	}
	d.Logger.Warn("rolled the file forward to the end of the log", "database", d.Name, "path", d.Path, "position", rest.Post)
	d.state.note(reconcile.NoFinding)
	d.Progress.SetDamaged(0)
	d.Progress.SetVisible(rest.Post)
	return nil
}

// InLog reports whether the log has the current content of each of the given pages. It returns false if the
// log cannot be read.
func (d *Database) InLog(pages []uint32) bool {
	all, err := apply.Coalesce(d.TXLog.Since(d.Name, d.TXLog.First(d.Name)), 0)
	if err != nil || all == nil {
		return false
	}
	found := 0
	for page, err := range all.Pages {
		if err != nil {
			return false
		}
		if slices.Contains(pages, page.No) && pagesum.Page(page.No, page.Data) == d.Table.Get(page.No) {
			found++
		}
	}
	return found == len(pages)
}
