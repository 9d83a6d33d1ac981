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
// ID is the last acknowledged event. BEGINS counts how often existing rows were sent. TAG and EPOCH make
// message IDs unique per receiver. SELECTION lists the receiver's tables and columns. The suffix means that a
// "complete" event is still due.
//
// Older lsnode versions do not know TAG;EPOCH;SELECTION. If that part is present, they lose the BEGINS count
// but still resume at the right event.
type offset struct {
	// id identifies the last event that the receiver acknowledged. It has two special values: "" if the
	// receiver has no position yet, and [changelog.Start] if all existing rows must be sent first.
	id string
	// begins counts how often the receiver was sent existing rows, either of the whole database or of
	// individual tables. The count is part of the message IDs, so that resent rows are not dropped as
	// duplicates.
	begins int
	// complete is true if all existing rows have been sent, but the receiver has not yet acknowledged the
	// "complete" event that announces this.
	complete bool

	// tag is a random string that is included in message IDs, so that unrelated messages are not dropped as
	// duplicates. A receiver gets a new tag whenever it starts without saved progress. Older lsnode versions
	// wrote no tag.
	tag string
	// tagEpoch is the epoch from which message IDs include the tag; 0 means that they always do. An older
	// lsnode version may already have sent the events of earlier epochs without a tag. If those events are
	// resent, they must have the same IDs as before.
	tagEpoch uint64
	// selection records the sink's table and column options, encoded by [selection.String]. Comparing it with
	// the current options shows which tables the user has added since.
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

// withBackfill returns a copy of p with an added request to resend all rows of the given tables. An offset must
// fit in maxOffsetLen bytes. If the table names do not fit, the copy requests all tables instead.
func (p offset) withBackfill(tables []string) (_ offset, err error) {
	if p.id, err = changelog.WithBackfill(p.id, tables...); err != nil {
		return offset{}, err
	}
	// Increment the resend counter, which is part of each message ID. With the old IDs, the receiver would drop
	// the resent rows as duplicates.
	//
	// If a "complete" event from an earlier resend is still due, cancel it. This resend ends with its own.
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
	// shared is true if another receiver of the same database still uses the message IDs of older lsnode
	// versions. Those IDs are the same for all receivers, so this receiver's IDs could collide with them.
	shared bool
	epoch  uint64 // epoch in which this node is primary
	// tag is a new random string, for use if the receiver needs one to make its message IDs unique.
	tag string
}

// firstOffset decides where delivery to r starts. Normally it continues from the saved progress. With the
// option from=start, r also gets the existing rows of any tables that were selected since.
//
// If no progress was saved, r gets all rows. The exception is a newly added receiver that wants only new
// changes.
func (r *Receiver) firstOffset(f resumeFacts) offset {
	at := f.saved
	at.selection = r.selection.String()
	if at.id == "" {
		if at.tag = f.tag; r.start || !f.startAtEnd {
			at.id = changelog.Start
		}
		return at
	}
	// Older lsnode versions used the same message IDs for all receivers. Switch to unique IDs only if another
	// receiver still uses the old ones. Otherwise keep the old IDs: during an upgrade, an older node may become
	// primary and resend events, and their IDs must match.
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
