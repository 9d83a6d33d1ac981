package dbfile

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// ErrNotInLog says that a file can't be set right with what the log still has.
var ErrNotInLog = errors.New("the log does not have all pages that differ")

// mend brings a copy to the log's end with what the log has. repair: that does not suffice.
func (d *Database) mend(ctx context.Context, s *sight) (repair bool, err error) {
	switch {
	case !s.Suffices:
		return true, nil
	case s.stood.IsZero():
		err = d.RepairFromLog(ctx)
	default:
		if d.Replica.Applied() != s.stood {
			d.Replica.Settle(s.stood)
		}
		if err = d.applyRest(ctx, s.last); err == nil && d.knownTable(s.last) == nil { // it was lost, or a repair was cut off
			if err = d.Rescan(ctx); err == nil && d.knownTable(s.last) == nil {
				err = apply.ErrChecksum
			}
		}
	}
	if errors.Is(err, ErrNotInLog) || lost(err) {
		d.Logger.Warn("the file can't be brought to the log's end: it will be repaired", "database", d.Name, "from", s.stood,
			"log", s.last, "reason", err)
		return true, nil
	}
	if err != nil {
		return false, fmt.Errorf("bring %s to the log's end: %w", d.Path, err)
	}
	return false, nil
}

// lost tells whether an error says that the log can't bring a file to its end.
func lost(err error) bool {
	return slices.ContainsFunc([]error{
		txlog.ErrNotOnLine, txlog.ErrTruncated, apply.ErrChecksum, apply.ErrPageSize, apply.ErrNotOneLine,
	}, func(why error) bool { return errors.Is(err, why) })
}

// applyRest applies what the log has beyond the file's position as one transaction, so that no reader sees an older
// or a mixed state.
func (d *Database) applyRest(ctx context.Context, last walstream.Position) error {
	d.content.Lock()
	defer d.content.Unlock()
	applied := d.Replica.Applied()
	if applied == last {
		return nil
	}
	txn, err := apply.Coalesce(d.TXLog.Since(d.Name, applied), 0)
	if err != nil || txn == nil {
		return err
	}
	d.Progress.Expect(txn.Post)
	err = d.Replica.Apply(ctx, txn)
	d.countApplied(applied, txn.Post, err)
	return err
}

// ApplyLogged applies a transaction that the log has and shows it.
func (d *Database) ApplyLogged(ctx context.Context, txn *walstream.Txn) error {
	d.content.Lock()
	defer d.content.Unlock()
	d.Progress.Expect(txn.Post)
	err := d.Replica.Apply(ctx, txn)
	d.countApplied(txn.Pre, txn.Post, err)
	if err != nil {
		return fmt.Errorf("apply transaction %s: %w", txn.Post, err)
	}
	d.Progress.Show(txn.Post)
	return nil
}

// RepairFromLog brings a copy, whatever it holds, to the log's end with nothing but the log. Another node's help is
// needed if it returns ErrNotInLog, or ErrAbsent where there is no file.
func (d *Database) RepairFromLog(ctx context.Context) error {
	if d.File == nil {
		return fmt.Errorf("roll %s forward: %w", d.Path, ErrAbsent)
	}
	rest, err := d.rest(ctx)
	if err != nil {
		return fmt.Errorf("roll %s forward: %w", d.Path, err)
	}
	d.content.Lock()
	defer d.content.Unlock()
	d.Progress.Expect(rest.Post)
	if err := errors.Join(d.Replica.Repair(ctx, rest), d.Replica.Sync(ctx)); err != nil {
		return err
	}
	d.Logger.Warn("rolled the file forward to the log's end", "database", d.Name, "path", d.Path, "position", rest.Post)
	d.Progress.SetDamaged(0)
	d.Progress.Show(rest.Post)
	return nil
}

// logSuffices tells whether the log has all pages in which the file differs from its end.
func (d *Database) logSuffices(ctx context.Context) (bool, error) {
	_, err := d.rest(ctx)
	return err == nil, ignore(err, ErrNotInLog)
}

// InLog tells whether the log has pages as they should be.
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

// rest returns the pages in which the file differs from the log's end, as one
// transaction, if the log has them all: the file with them has the checksum of
// the log's end. The table of page checksums is that of the file afterwards.
func (d *Database) rest(ctx context.Context) (*walstream.Txn, error) {
	last, ok := d.TXLog.LastHeader(d.Name)
	if !ok {
		return nil, ErrNotInLog
	}
	if err := d.Rescan(ctx); err != nil {
		return nil, err
	}
	rest := &walstream.Txn{Header: last, Pages: walstream.NoPages}
	rest.Kind, rest.Pre, rest.PageCount = walstream.KindPages, walstream.Position{}, d.Table.PageCount()
	all, err := apply.Coalesce(d.TXLog.Since(d.Name, d.TXLog.First(d.Name)), 0)
	switch {
	case lost(err):
		return nil, errors.Join(ErrNotInLog, err)
	case err != nil:
		return nil, err
	case all != nil && all.Kind == walstream.KindPages:
		have := d.Table.Clone()
		differs := func(p walstream.Page) bool { return pagesum.Page(p.No, p.Data) != have.Get(p.No) }
		rest.PageCount, rest.Pages = all.PageCount, only(all.Pages, differs)
	}
	update := d.Table.Begin(rest.PageCount, nil)
	for page, err := range rest.Pages {
		if err != nil {
			return nil, err
		}
		update.Set(page.No, pagesum.Page(page.No, page.Data))
	}
	if got := update.Checksum(); got != last.Post.Checksum {
		return nil, fmt.Errorf("%w: with those it has the checksum is %s, at the log's end %s", ErrNotInLog, got, last.Post)
	}
	return rest, nil
}
