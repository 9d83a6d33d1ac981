package sink

import (
	"crypto/rand"
	"strconv"
	"strings"

	"github.com/lsnode/lsnode/node/internal/cdc/changelog"
)

// offset records how far a database's row changes have been delivered to one receiver. It is stored in the
// cluster state as
//
//	ID[/BEGINS[/TAG;EPOCH;SELECTION][/complete]]
//
// The uppercase parts are the fields id, begins, tag, tagEpoch and selection. The suffix is present if the
// complete field is true.
//
// Older lsnode versions do not write the TAG;EPOCH;SELECTION part. If they read an offset that has it, they
// take BEGINS as zero but still resume at the right event.
type offset struct {
	// id identifies the last change event that was acknowledged. Before the first event, "" means to send only
	// new changes, and [changelog.Start] means to send all existing rows first.
	id string
	// Number of times that a full copy of some or all tables was started. It is part of each message ID, so
	// that resent rows are not dropped as duplicates.
	begins int
	// True if an event of type "complete", which tells the client that it now has all rows, is still to be
	// delivered.
	complete bool

	// tag is a random part of each message ID. It keeps a receiver's IDs distinct from those of other
	// receivers, and from the IDs it got before its offset was deleted. A repeated ID would be dropped as a
	// duplicate. Older lsnode versions wrote no tag.
	tag string
	// tagEpoch is the first epoch whose message IDs include a random tag; 0 means all epochs. An older lsnode
	// version may have sent earlier events without a tag, and resent events must keep their IDs.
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

// untagged reports whether p has a position but no tag to make its message IDs unique. Such an offset
// originates from an older lsnode version.
func (p offset) untagged() bool { return p.id != "" && p.tag == "" }

func newTag() string { return strings.ToLower(rand.Text()[:8]) }

// withBackfill returns a copy of p from which delivery also resends all rows of the given tables. If their
// names are too long to store, it resends all tables.
func (p offset) withBackfill(tables []string) (_ offset, err error) {
	if p.id, err = changelog.WithBackfill(p.id, tables...); err != nil {
		return offset{}, err
	}
	// Increment the counter in the message IDs, so that the resent rows are not dropped as duplicates. Also
	// cancel any pending "complete" event, because more rows now follow.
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
	// True if another receiver of this database's changes uses old-style message IDs. Those IDs do not name the
	// receiver, so two receivers that use them get identical IDs.
	shared bool
	epoch  uint64 // epoch in which this node is primary
	// tag is a random string with which message IDs can be made unique.
	tag string
}

// firstOffset decides where the delivery of row changes to r starts. Normally it continues from the saved
// progress. Without saved progress, r gets all rows, unless it was just added and wants only new changes.
//
// With the option from=start, r also gets all rows of any table that was added to its subscription.
func (r *Receiver) firstOffset(f resumeFacts) offset {
	at := f.saved
	at.selection = r.selection.String()
	if at.id == "" {
		if at.tag = f.tag; r.start || !f.startAtEnd {
			at.id = changelog.Start
		}
		return at
	}
	// Old-style message IDs collide if two receivers use them, so switch to unique IDs in that case. Otherwise
	// keep the old style, so that the IDs still match if an older node becomes primary and resends events.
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
