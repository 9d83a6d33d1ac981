package dbfile

import (
	"context"
	"sync/atomic"

	"github.com/lsnode/lsnode/walstream"
)

// walAnchor remembers a WAL location at which an open file had exactly the content of a log position. It is safe for
// concurrent use.
//
// Each captured commit logs its location, from which a former primary can count the commits that the log lacks. An idle
// database has no usable location in the log: its WAL gets new salts when lsnode writes the fence mark as the first
// frame. Without the anchor, only a read of the whole file would show that nothing has changed.
//
// The anchor is in memory, and ends when the file is closed. An outdated one is harmless, because it is checked against
// the WAL like a logged location.
type walAnchor struct{ point atomic.Pointer[anchorPoint] }

type anchorPoint struct {
	position walstream.Position
	wal      walstream.WALPosition
}

// at returns the location of the given position, if that is the anchored one.
func (a *walAnchor) at(position walstream.Position) (walstream.WALPosition, bool) {
	if p := a.point.Load(); p != nil && p.position == position {
		return p.wal, true
	}
	return walstream.WALPosition{}, false
}

// Anchor records that the open file had exactly the content of a log position when its WAL ended at place.
func (d *Database) Anchor(position walstream.Position, place walstream.WALPosition) {
	d.inspect.anchor.point.Store(&anchorPoint{position, place})
}

// AnchoredWALPosition returns the WAL location that [Database.Anchor] has recorded for a log record, or else the logged one.
func (d *Database) AnchoredWALPosition(last walstream.Header) walstream.WALPosition {
	if place, ok := d.inspect.anchor.at(last.Post); ok {
		return place
	}
	return last.WAL
}

// anchorAtFence anchors the end of the log if the fence mark has started a new WAL, as in a database that has been idle
// since its adoption. The caller has captured all commits and then written the mark.
func (d *Database) anchorAtFence(end walstream.Position) {
	if h, ok := d.File.Index().Header(); ok && h.MaxFrame == 1 {
		d.Anchor(end, d.File.WALPosition(h.Salt, h.MaxFrame, h.Cksum))
	}
}

// capturedWALPosition returns the WAL location after which commits are missing from the log, whose newest record is last.
//
// It ignores the anchor if another process has written the main file. Such a file is read in full anyway. If it had
// passed a spot check first, its changes would count as damage, and be overwritten without a copy in the quarantine.
func (in *inspector) capturedWALPosition(ctx context.Context, last walstream.Header) (walstream.WALPosition, error) {
	if place, ok := in.anchor.at(last.Post); ok {
		if touched, err := in.file.StillTouched(); err == nil && !touched {
			return place, nil
		}
	}
	return in.currentWALPosition(ctx, last)
}
