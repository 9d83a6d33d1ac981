package sink

import (
	"crypto/rand"
	"strconv"
	"strings"

	"github.com/lsnode/lsnode/node/internal/cdc/changelog"
)

// offset records a receiver's progress in a change log. It is stored in the cluster state as
//
//	ID[/BEGINS[/TAG;EPOCH;SELECTION][/complete]]
//
// Older versions do not write the TAG;EPOCH;SELECTION part. If they read an offset that has it, they take
// BEGINS as zero and resume at the same event.
type offset struct {
	// id is the last acknowledged event ID. It is empty if there is none, and [changelog.Start] if the receiver
	// needs all rows.
	id string
	// How often the receiver was sent existing rows: the number of begin events plus the number of backfills. It
	// is part of the message IDs.
	begins   int
	complete bool // All rows were delivered, but the "complete" event that ends them was not.

	// tag is a random part of the message IDs. It separates this stream from those of other receivers, and from
	// earlier streams of the same receiver whose offset was deleted. Offsets from older versions have none.
	tag string
	// tagEpoch is the first epoch whose events have the tag in their message IDs, or 0 for all epochs. Earlier
	// events keep their untagged IDs, because an older lsnode version may have sent them already.
	tagEpoch uint64
	// selection records which tables and columns the receiver had selected, encoded by [selection.String].
	selection string
}

// String encodes the offset for storage in the cluster state.
func (p offset) String() string {
	hasOptions := p.tag != "" || p.selection != ""
	if p.id == "" || p.begins == 0 && !p.complete && !hasOptions {
		return p.id
	}
	s := p.id + "/" + strconv.Itoa(p.begins)
	if hasOptions {
		s += "/" + p.tag + ";" + strconv.FormatUint(p.tagEpoch, 10) + ";" + p.selection
	}
	if p.complete {
		s += "/" + changelog.Complete
	}
	return s
}

// parseOffset is the inverse of String. Missing and malformed parts are zero.
func parseOffset(s string) (p offset) {
	s, p.complete = strings.CutSuffix(s, "/"+changelog.Complete)
	p.id, s, _ = strings.Cut(s, "/")
	begins, s, _ := strings.Cut(s, "/")
	p.tag, s, _ = strings.Cut(s, ";")
	epoch, selection, _ := strings.Cut(s, ";")
	p.begins, _ = strconv.Atoi(begins)
	p.tagEpoch, _ = strconv.ParseUint(epoch, 10, 64)
	p.selection = selection
	return p
}

// untagged reports whether an older version wrote the offset, so that its message IDs lack the random tag.
func (p offset) untagged() bool { return p.id != "" && p.tag == "" }

func newTag() string { return strings.ToLower(rand.Text()[:8]) }

// withBackfill returns an offset that continues p and also resends all rows of the given tables. If that
// offset would be too long to store, the result requests all rows of all tables instead.
func (p offset) withBackfill(tables []string) (_ offset, err error) {
	if p.id, err = changelog.WithBackfill(p.id, tables...); err != nil {
		return offset{}, err
	}
	// Increment p.begins, which is part of the message IDs. Otherwise the receiver would drop a repeated
	// backfill of an unchanged database as a duplicate. An undelivered "complete" event is dropped, because the
	// backfill ends with its own.
	p.begins, p.tagEpoch, p.complete = p.begins+1, 0, false
	if len(p.String()) > maxOffsetLen {
		p.id = changelog.Start
	}
	return p, nil
}

// resumeFacts holds the facts that decide where a delivery starts.
type resumeFacts struct {
	saved      offset // from the cluster state; zero if there is none
	startAtEnd bool   // The receiver was configured after the database existed, so it may skip the existing rows.
	// Set if another receiver of this database has an offset from an older version, whose message IDs lack the
	// random tag. Those IDs could equal this receiver's.
	shared bool
	epoch  uint64 // epoch in which this node is primary
	tag    string // A new random tag for message IDs, used if the offset needs one.
}

// firstOffset returns the offset at which a delivery to r starts. It continues the saved offset, if there is
// one, and may also request the rows of newly selected tables. Without a saved offset it requests all rows,
// unless r is new and wants only new changes.
func (r *Receiver) firstOffset(f resumeFacts) offset {
	at := f.saved
	at.selection = r.selection.String()
	if at.id == "" {
		if at.tag = f.tag; r.start || !f.startAtEnd {
			at.id = changelog.Start
		}
		return at
	}
	// Offsets from older versions lack the random tag that makes message IDs unique per receiver. Add one only
	// if the IDs could collide with another receiver's. Otherwise keep the IDs, which older nodes in the
	// cluster also generate.
	if at.untagged() && f.shared {
		at.tag, at.tagEpoch = f.tag, f.epoch
	}
	if !r.start {
		return at
	}
	tables, known := r.selection.addedSince(f.saved.selection)
	if known && len(tables) == 0 {
		return at
	}
	if next, err := at.withBackfill(tables); known && err == nil {
		return next
	}
	at.id, at.complete = changelog.Start, false
	return at
}
