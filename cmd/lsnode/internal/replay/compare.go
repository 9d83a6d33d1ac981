package replay

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/internal/optional/rows"
	"github.com/lsnode/lsnode/internal/sys/space"
)

// Comparison finds the rows that differ between two archived states of a database. It stores one copy of the first
// state, and those pages of the second that differ.
//
// Call RestoreBefore, RestoreAfter and Report in that order. A restore that has failed may be repeated.
type Comparison struct {
	Before, After restore.Result

	dir           string
	file, journal TempFile
	before        pages
	after         overlay
}

// NewComparison returns a Comparison whose temporary files are in dir.
func NewComparison(dir string) (*Comparison, error) {
	file, err := NewTempFile(dir)
	if err != nil {
		return nil, err
	}
	journal, err := NewTempFile(dir)
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return &Comparison{dir: dir, file: file, journal: journal}, nil
}

// Close releases the temporary files.
func (c *Comparison) Close() error { return errors.Join(c.file.Close(), c.journal.Close()) }

// RestoreBefore restores the first state.
func (c *Comparison) RestoreBefore(ctx context.Context, from *restore.Point, o restore.Options) (err error) {
	if c.Before, err = restore.Write(ctx, from.Store, from.Plan, c.file.File, o); err != nil {
		return err
	}
	c.before = pages{c.file.File, int(c.Before.PageSize), c.Before.Pages}
	return nil
}

// RestoreAfter restores the second state.
func (c *Comparison) RestoreAfter(ctx context.Context, from *restore.Point, o restore.Options) (err error) {
	c.after = newOverlay(c.before, c.journal)
	c.After, err = restore.Write(ctx, from.Store, from.Plan, &differenceWriter{base: c.before, to: &c.after}, o)
	c.after.count = c.After.Pages
	return err
}

// Report emits an event for each row or table definition that differs, and returns the tables of both states. It
// identifies rows by primary key, as [rows.Keyed] does.
func (c *Comparison) Report(emit func(rows.Event) error) ([]*rows.Table, error) {
	if c.Before.PageSize != c.After.PageSize {
		return nil, fmt.Errorf("compare the two states: the page size changed from %d to %d bytes; "+
			"choose two times both before or both after that change", c.Before.PageSize, c.After.PageSize)
	}
	tracker, err := rows.New(c.before, c.before.size)
	if err != nil {
		return nil, err
	}
	tracker.TempDir = c.dir
	tables := tracker.Tables()
	keyed := rows.Keyed{TempDir: c.dir, Emit: emit}
	defer keyed.Close()
	if err := tracker.Next(c.before, &c.after, slices.Sorted(maps.Keys(c.after.saved)), keyed.Add); err != nil {
		return nil, err
	}
	return append(tables, tracker.Tables()...), keyed.Flush()
}

// differenceWriter saves the restored pages that differ from base. It is safe for concurrent use.
type differenceWriter struct {
	base pages

	mu sync.Mutex
	to *overlay // mu serializes its changes
}

// WriteAt receives consecutive pages. If their size is not that of base, the overlay is meaningless.
func (w *differenceWriter) WriteAt(b []byte, offset int64) (int, error) {
	if err := space.CheckWrite(w.to.journal.file, int64(len(b))); err != nil {
		return 0, err
	}
	no := uint32(offset / int64(w.base.size))
	for page := range slices.Chunk(b, w.base.size) {
		no++
		if err := w.writePage(no, page); err != nil {
			return 0, err
		}
	}
	return len(b), nil
}

func (w *differenceWriter) writePage(no uint32, page []byte) error {
	if no <= w.base.count {
		if old, err := w.base.Page(no); err != nil || bytes.Equal(old, page) {
			return err
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.to.save(no, page)
}
