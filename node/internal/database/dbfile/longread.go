package dbfile

import (
	"context"
	"errors"

	"github.com/lsnode/lsnode/internal/backoff"
	"github.com/lsnode/lsnode/node/internal/database/dbfile/longread"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/capture"
)

// StartLongRead starts a snapshot for an upload. The caller must close it.
func (d *Database) StartLongRead(ctx context.Context) (*longread.Read, error) {
	s, err := d.Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	return d.longReads.Start(ctx, longread.Source{Name: d.Name, Path: d.Path, Dir: d.Dir,
		Snapshot: s, File: d.File, Table: d.Table, Flush: d.flushRunning, View: d.View})
}

// flushRunning ships all commits. Without a capture, as during a shutdown, there are none. Unlike [Database.Flush], it
// does not take the content mutex, which Close holds while it waits for a long read's transaction.
func (d *Database) flushRunning(ctx context.Context) error {
	for c := d.running.Load(); c != nil; c = d.running.Load() {
		if _, err := c.Flush(ctx); !errors.Is(err, capture.ErrRewritten) || !backoff.Sleep(ctx, capturePollInterval) {
			return ignore(err, capture.ErrNotResumed) // capture was closed concurrently
		}
	}
	return nil
}

// savingSink saves the pages that a transaction overwrites for the database's long reads.
type savingSink struct {
	PrimarySink
	d *Database
}

// KeepsPreviousPages tells capture whether checkpoints must stop at the last shipped commit.
func (s savingSink) KeepsPreviousPages() bool { return s.d.longReads.Saving() }

// NeedsPreviousPages reports whether a long read or the wrapped sink needs the images that a transaction overwrites.
func (s savingSink) NeedsPreviousPages() bool {
	return s.KeepsPreviousPages() || s.PrimarySink.NeedsPreviousPages()
}

// Ship implements [capture.Sink].
func (s savingSink) Ship(ctx context.Context, txn *walstream.Txn) error {
	if s.KeepsPreviousPages() {
		d, frame := s.d, uint32(0) // after a restart of the WAL, the previous images are in the database file
		if c := d.running.Load(); c != nil && c.Place().Salt == txn.Place.Salt {
			frame = c.Place().Frame
		}
		if err := d.longReads.Save(txn, d.Table, d.PagesAt(frame)); err != nil {
			return err
		}
	}
	return s.PrimarySink.Ship(ctx, txn)
}
