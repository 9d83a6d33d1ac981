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
// The uppercase parts are the fields id, begins, tag, tagEpoch and selection. The suffix is present if the
// complete field is true.
//
// Older lsnode versions do not write the TAG;EPOCH;SELECTION part. If they read an offset that has it, they
// take BEGINS as zero and resume at the same event.
type offset struct {
	// id identifies the last event that the receiver acknowledged. It has two special values: "" if the
	// receiver has no position yet, and [changelog.Start] if all existing rows must be sent first.
	id string
	// begins counts how often the receiver was sent existing rows, either of the whole database or of
	// individual tables. The count is part of the message IDs, so that resent rows are not dropped as
	// duplicates.
	begins int
	// complete is true while the "complete" event is still to be delivered. That event tells the receiver that
	// all existing rows have been sent.
	complete bool

	// tag is a random string that is included in message IDs. It keeps the IDs distinct from those of other
	// receivers, and from IDs that this receiver got before its offset was deleted. Offsets written by older
	// lsnode versions have no tag.
	tag string
	// tagEpoch is the first epoch whose message IDs include the random string in the tag field, or 0 for all
	// epochs. Events of earlier epochs keep IDs without that string, because an older lsnode version may have
	// sent them already.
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

// untagged reports whether an older lsnode version wrote the offset. Such an offset lacks the random string
// (the tag) that makes message IDs unique per receiver.
func (p offset) untagged() bool { return p.id != "" && p.tag == "" }

func newTag() string { return strings.ToLower(rand.Text()[:8]) }

// withBackfill returns a copy of p that also requests a backfill: the receiver is sent all rows of the given
// tables again. If the result would be too long to store, it requests all rows of all tables instead.
func (p offset) withBackfill(tables []string) (_ offset, err error) {
	if p.id, err = changelog.WithBackfill(p.id, tables...); err != nil {
		return offset{}, err
	}
	// Count this resend of rows, because the count is part of the message IDs. If the IDs stayed the same, the
	// receiver would drop unchanged rows as duplicates. Also discard a pending "complete" event (the end marker
	// of previously sent rows), because a new one follows the resent rows.
	p.begins, p.tagEpoch, p.complete = p.begins+1, 0, false
	if len(p.String()) > maxOffsetLen {
		p.id = changelog.Start
	}
	return p, nil
}

// resumeFacts holds the inputs that decide from which offset a database's changes are sent to a receiver.
type resumeFacts struct {
	saved offset // from the cluster state; zero if there is none
	// startAtEnd is true if the receiver was just added for a database that already existed. The receiver then
	// gets only new changes, unless it has the option from=start.
	startAtEnd bool
	// shared is true if this receiver's message IDs could equal those of another receiver of the same database.
	// That can happen if an older lsnode version saved the other receiver's offset, because those versions do
	// not make IDs unique per receiver.
	shared bool
	epoch  uint64 // epoch in which this node is primary
	// tag is a fresh random string that makes message IDs unique per receiver. It is used if no offset is
	// saved, or if the saved offset has no such string and the IDs could collide.
	tag string
}

// firstOffset returns the offset from which changes are sent to r. It continues from the saved offset, if there
// is one, and may also request the rows of newly selected tables. Without a saved offset it requests all rows,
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
	// An offset saved by an older lsnode version lacks the random tag that makes message IDs unique per
	// receiver. Add a tag only if the IDs could collide with another receiver's. Without a tag, the IDs stay
	// the same if a node with the older version becomes primary and resends events.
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
