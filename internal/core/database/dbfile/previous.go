package dbfile

import (
	"context"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// PagesAt returns a function that reads pages in the state that the checksum table describes. The frame is the
// last WAL frame of that state, or 0 if the state precedes the current WAL. Only the goroutine that runs the
// open database as primary or follower may call the function.
//
// The function takes no locks, so a checkpoint can overwrite an image or restart the WAL at any time. It
// therefore verifies each image against the table, and returns false if neither the WAL nor the file has it.
func (d *Database) PagesAt(frame uint32) func(no uint32, buf []byte) bool {
	return func(no uint32, buf []byte) bool {
		want, size := d.Table.Get(no), d.File.PageSize()
		if want == 0 {
			return false
		}
		matches := func(_ int, err error) bool {
			if err == nil && no == 1 {
				sqlitefile.Normalise(buf)
			}
			return err == nil && pagesum.Page(no, buf) == want
		}
		if at, err := d.File.Index().Lookup(no, frame); err == nil && at > 0 &&
			matches(d.File.Wal().ReadAt(buf, sqlitefile.FrameOffset(at, size)+sqlitefile.FrameHeaderSize)) {
			return true
		}
		return matches(d.File.Main().ReadAt(buf, int64(no-1)*int64(size)))
	}
}

// savingSink saves the pages that a transaction overwrites for the database's long reads, and notes the commit for [Pacing]
// and for the next fsync.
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
		if c := d.Capture.capture.Load(); c != nil && c.WALPosition().Salt == txn.WAL.Salt {
			frame = c.WALPosition().Frame
		}
		if err := d.longReads.Save(txn, d.Table, d.PagesAt(frame)); err != nil {
			return err
		}
	}
	s.d.Pacing.committed.Store(Clock())
	s.d.Unsynced.Add(s.d.Name) // before the archiver can find the commit in the log
	return s.PrimarySink.Ship(ctx, txn)
}
