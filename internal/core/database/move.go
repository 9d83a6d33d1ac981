package database

// This file moves a database from the path that the node chose to the one that a flag names. It needs no other node and no
// archive, so it works in every role. The result is a fenced replica at the end of the log, which a primary then opens
// as after any promotion.

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"path/filepath"
	"sync"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/internal/sys/space"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// CompleteMove moves the database from [dbfile.Move.From] to its path, if that is still to be done. Every role
// calls it before it uses the file.
//
// It treats a file at the path as a follower does before its first replica. A file without rows, or with a logged state,
// is filled in place. Any other file is renamed with --replace, and otherwise refused with [dbfile.ErrForeign].
func (d *Database) CompleteMove(ctx context.Context) error {
	from := d.Move.From()
	if from == "" {
		return nil
	}
	err := d.move(ctx)
	d.restoreFailed.Store(err != nil)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, dbfile.ErrForeign):
		err = fmt.Errorf("%w (%w)", err, dbfile.ErrUnrecognised)
	}
	err = fmt.Errorf("move the database from %s to %s: %w", from, d.Path, err)
	d.Progress.SetState(api.StateRefused, err)
	return err
}

func (d *Database) move(ctx context.Context) (err error) {
	if err := d.CreateDirectory(); err != nil {
		return err
	}
	former, err := d.Move.Freeze(ctx)
	if former == nil {
		return err
	}
	defer func() { err = errors.Join(err, former.Close()) }()
	m := &mover{d: d, former: former.Frozen}
	m.source = sync.OnceValues(func() (moveSource, error) { return m.readFormer(ctx) })
	if err := errors.Join(m.copyFormer(ctx), d.Close(ctx)); err != nil {
		return err
	}
	if s, _ := m.source(); !s.logged { // The node then treats the file like any that has changed while it was stopped.
		if err := errors.Join(durable.Remove(d.TablePath()), apply.RecordOpen(d.AppliedPath(), d.Path)); err != nil {
			return err
		}
	}
	return d.Move.Finish(ctx, former)
}

// mover is one attempt to copy a locked former file to the database's path.
type mover struct {
	d      *Database
	former *sqlitedb.Frozen
	source func() (moveSource, error) // calls readFormer at most once
}

// moveSource is the content that a move writes to the new path.
type moveSource struct {
	walstream.Txn      // has every page
	logged        bool // the content is the end of the log; otherwise only Post.Checksum is meaningful in the position
}

// readFormer returns the content of the former file. If that is an earlier state of the log, as after a crash, the result
// includes the later commits.
func (m *mover) readFormer(ctx context.Context) (s moveSource, err error) {
	d, former := m.d, m.former
	sum, count, err := dbfile.FrozenChecksum(ctx, former)
	if err != nil {
		return s, err
	}
	last := d.TXLog.Last(d.Name)
	s.Header = walstream.Header{Database: d.Name, Kind: walstream.KindPages, PageSize: former.PageSize(), PageCount: count, Post: last}
	s.Pages, s.logged = frozenPages(ctx, former), true
	if sum == last.Checksum {
		return s, nil
	}
	at, err := d.TXLog.FindChecksum(d.Name, sum)
	if err != nil || at.IsZero() {
		s.Post.Checksum, s.logged = sum, false
		return s, err
	}
	rest, err := apply.Coalesce(d.TXLog.Since(d.Name, at), 0)
	if err != nil {
		return s, err
	}
	s.PageCount, s.Pages = rest.PageCount, overlay(s.Pages, rest.Pages, rest.PageCount)
	return s, nil
}

// copyFormer writes the source to the database's path. It reads the source only if it must, because a refused file is
// checked again and again. The caller closes the database.
func (m *mover) copyFormer(ctx context.Context) error {
	d := m.d
	if !d.Missing() {
		if filled, err := m.fillExisting(ctx); filled || err != nil {
			return err
		}
	}
	if err := d.CreatePlaceholder(); err != nil {
		return err
	}
	s, err := m.source()
	if err != nil {
		return err
	}
	if err := space.Check(filepath.Dir(d.Target()), int64(s.PageCount)*int64(s.PageSize)); err != nil {
		return err
	}
	options, err := d.Modes.CreateOptions(ctx)
	if err != nil {
		return err
	}
	if err := d.Move.Begin(); err != nil {
		return err
	}
	if err := d.prepareForReplica(); err != nil {
		return err
	}
	if options.Table, err = pagesum.Open(d.TablePath(), s.PageSize); err != nil {
		return err
	}
	options.StatePath = d.AppliedPath()
	return errors.Join(apply.Create(ctx, d.Target(), &s.Header, s.Pages, options), options.Table.Close())
}

// fillExisting overwrites the file at the path in one transaction, so that open connections see the database. If it
// has renamed that file instead, it returns false.
func (m *mover) fillExisting(ctx context.Context) (filled bool, _ error) {
	d := m.d
	err := d.Move.OpenToFill(ctx, func(sum walstream.Checksum) bool {
		if at, _ := d.TXLog.FindChecksum(d.Name, sum); !at.IsZero() { // reading the source reports an unreadable log
			return true
		}
		s, err := m.source()
		return err == nil && s.Post.Checksum == sum
	})
	replace := errors.Is(err, dbfile.ErrForeign) && d.Replace
	otherPageSize := err == nil && d.File.PageSize() != m.former.PageSize()
	if replace || otherPageSize {
		if err := d.Close(ctx); err != nil {
			return false, err
		}
		return false, d.Unadopted.ReplaceForeign(ctx)
	}
	if err != nil {
		return false, err
	}
	s, err := m.source()
	if err != nil {
		return false, err
	}
	have, err := d.FileSums(ctx)
	if err != nil {
		return false, err
	}
	if err := d.RestrictReused(ctx); err != nil {
		return false, err
	}
	if err := d.BeginRepair(ctx, have, false); err != nil {
		return false, err
	}
	s.Pages = differing(s.Pages, have.Clone())
	defer d.LockContent()()
	return true, d.overwriteLocked(ctx, &s.Txn)
}

// differing omits the pages that already have their checksum in the table.
func differing(pages walstream.Pages, have *pagesum.Table) walstream.Pages {
	return func(yield func(walstream.Page, error) bool) {
		for page, err := range pages {
			equal := err == nil && have.Get(page.No) == pagesum.Page(page.No, page.Data)
			if !equal && !yield(page, err) {
				return
			}
		}
	}
}

// frozenPages iterates over the pages of a locked file.
func frozenPages(ctx context.Context, f *sqlitedb.Frozen) walstream.Pages {
	return func(yield func(walstream.Page, error) bool) {
		reading, stop := context.WithCancel(ctx)
		defer stop()
		wanted := true
		_, err := f.EachPage(reading, func(no uint32, data []byte) {
			if wanted = wanted && yield(walstream.Page{No: no, Data: data}, nil); !wanted {
				stop()
			}
		})
		if err != nil && wanted {
			yield(walstream.Page{}, err)
		}
	}
}

// overlay merges two sequences of pages, up to the given page count. A page of newer replaces that of base.
func overlay(base, newer walstream.Pages, count uint32) walstream.Pages {
	return func(yield func(walstream.Page, error) bool) {
		next, stop := iter.Pull2(base)
		defer stop()
		old, oldErr, more := next()
		// yieldBelow yields the pages of base before the given one, and skips that one.
		yieldBelow := func(no uint32) bool {
			for ; more && (oldErr != nil || old.No <= no); old, oldErr, more = next() {
				if oldErr != nil {
					yield(old, oldErr)
					return false
				}
				if old.No < no && !yield(old, nil) {
					return false
				}
			}
			return true
		}
		for page, err := range newer {
			if err != nil {
				yield(page, err)
				return
			}
			if page.No <= count && (!yieldBelow(page.No) || !yield(page, nil)) {
				return
			}
		}
		yieldBelow(count + 1)
	}
}
