// Package ltxbuild builds the files of an archive: segments from a node's log, and snapshots from archived
// objects. A segment with given boundaries has the same bytes whenever and on whichever node it is built. The
// package does not upload anything.
package ltxbuild

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/ltxfile"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// ErrGap means that the log cannot supply the transactions for the requested segment, usually because they
// have been trimmed.
var ErrGap = errors.New("the log lacks the transactions after")

// Log is the part of [txlog.Log] that this package uses.
type Log interface {
	// At returns the position after the last transaction with a TXID of at most txid. It returns false if the
	// log does not reach back that far or cannot be read.
	At(db string, txid walstream.TXID) (walstream.Position, bool)
	// Since iterates over the transactions after a position. Errors wrap [txlog.ErrTruncated] or
	// [txlog.ErrNotOnTimeline] if the log does not contain the position.
	Since(db string, after walstream.Position) iter.Seq2[*walstream.Txn, error]
}

// Collect reads transactions from the log and adds them to c. It starts just after the given position, and
// stops after the given TXID or at the end of the log. The callback can stop it earlier by returning true for a
// transaction, which is then not added.
//
// Collect returns the position of the last transaction added, and the segment's metadata without the file's checksum.
// The error wraps [ErrGap] if the log does not contain the starting position, the page size changes, or nothing was added.
func Collect(ctx context.Context, c *ltxfile.Collector, log Log, db string, from walstream.Position,
	until walstream.TXID, enough func(*walstream.Txn) bool) (last walstream.Position, contents layout.Contents, err error) {
	start, ok := log.At(db, from.TXID)
	if !ok || start.TXID != from.TXID || start.Checksum != from.Checksum {
		return last, contents, fmt.Errorf("%w %s: its position at that transaction is %s", ErrGap, from, start)
	}
	for t, err := range log.Since(db, start) {
		switch {
		case errors.Is(err, txlog.ErrTruncated), errors.Is(err, txlog.ErrNotOnTimeline):
			return last, contents, fmt.Errorf("%w %s: %w", ErrGap, from, err)
		case err != nil:
			return last, contents, err
		case ctx.Err() != nil:
			return last, contents, ctx.Err()
		}
		if t.Kind != walstream.KindPages {
			continue
		}
		if t.Post.TXID > until || enough(t) {
			break
		}
		if err := c.Add(t); err != nil {
			if errors.Is(err, ltxfile.ErrPageSize) {
				err = fmt.Errorf("%w %s: %w", ErrGap, from, err)
			}
			return last, contents, err
		}
		if last.IsZero() {
			contents.Pre, contents.First, contents.Dated = from.Checksum, t.Time, t.TimeKnown()
		}
		last = t.Post
		contents.Epoch, contents.Post, contents.Time = last.Epoch, last.Checksum, t.Time
	}
	if last.IsZero() {
		return last, contents, fmt.Errorf("%w %s, up to %s", ErrGap, from, until)
	}
	return last, contents, nil
}

// Segment rebuilds the archive segment s from the transaction log, using dir for temporary files. It returns
// the file and its metadata. The caller must add the file's checksum to the metadata.
//
// The error wraps [ErrGap] if the log cannot supply exactly the transactions of s.
func Segment(ctx context.Context, dir string, log Log, db string,
	s layout.Segment) (_ *ltxfile.File, _ layout.Contents, err error) {
	from, _ := log.At(db, s.Min-1)
	from.TXID = s.Min - 1
	c := ltxfile.NewCollector(dir)
	defer func() { err = errors.Join(err, c.Close()) }()
	last, contents, err := Collect(ctx, c, log, db, from, s.Max, func(*walstream.Txn) bool { return false })
	if err == nil && last.TXID != s.Max {
		err = fmt.Errorf("%w %s: no log entry ends at transaction %s", ErrGap, from, s.Max)
	}
	if err != nil {
		return nil, layout.Contents{}, err
	}
	f, err := c.Build(ctx, ltxfile.Header{Min: s.Min, Max: s.Max, Time: contents.Time}, nil)
	return f, contents, err
}
