package sink

import (
	"crypto/rand"
	"strconv"
	"strings"

	"github.com/lsnode/lsnode/node/internal/cdc/changelog"
)

// offset records how far a database's row changes have been delivered to one receiver. The cluster state stores
// it as a string, in which each uppercase word stands for one of the struct's fields:
//
//	ID[/BEGINS[/TAG;EPOCH;SELECTION][/complete]]
//
// EPOCH is the tagEpoch field. The suffix is present if the complete field is true.
//
// Older lsnode versions do not write the TAG;EPOCH;SELECTION part. If it is present, they misread the BEGINS
// counter as zero, but still resume at the right event.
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

	// tag is a random string that is included in message IDs, so that new messages are not dropped as
	// duplicates. It distinguishes this subscription from others, including a deleted one with the same name.
	// Older lsnode versions wrote no tag.
	tag string
	// Message IDs include a random tag that makes them unique, but only for events whose epoch is at least
	// tagEpoch. An older lsnode version may have sent earlier events without a tag, and a resent event must
	// keep its ID.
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

// untagged reports whether p is delivery progress that originates from an older lsnode version. Such progress
// has an event ID, but lacks the random tag that gives each receiver different message IDs.
func (p offset) untagged() bool { return p.id != "" && p.tag == "" }

func newTag() string { return strings.ToLower(rand.Text()[:8]) }

// withBackfill adds a request to resend the given tables to a delivery offset, and returns the new offset. The
// table names become part of the offset. If they do not fit, the result resends all tables.
func (p offset) withBackfill(tables []string) (_ offset, err error) {
	if p.id, err = changelog.WithBackfill(p.id, tables...); err != nil {
		return offset{}, err
	}
	// Message IDs include p.begins, so increment it. Otherwise the receiver could drop the requested rows as
	// duplicates. Clear p.complete too, because it would tell the receiver that all rows have arrived.
	p.begins, p.tagEpoch, p.complete = p.begins+1, 0, false
	if len(p.String()) > maxOffsetLen {
		p.id = changelog.Start
	}
	return p, nil
}

// resumeFacts holds the inputs that decide from which offset a database's changes are sent to a receiver.
type resumeFacts struct {
	saved offset // from the cluster state; zero if there is none
	// startAtEnd is true if this is a newly configured sink, such as a webhook, and the database was already in
	// the cluster. The sink then gets only new changes, unless it has the option from=start.
	startAtEnd bool
	// True if another receiver of this database's changes still uses the message ID format of older lsnode
	// versions. That format is the same for all receivers, so this receiver must switch formats to avoid
	// colliding IDs.
	shared bool
	epoch  uint64 // epoch in which this node is primary
	// tag is a random string with which message IDs can be made unique.
	tag string
}

// firstOffset returns the point from which row changes are sent to this receiver:
//   - With saved progress, delivery continues from there. The option from=start also sends the existing rows of
//     newly subscribed tables.
//   - Without saved progress, all existing rows are sent first. A receiver that was just added to an existing
//     database skips them, unless it has from=start.
func (r *Receiver) firstOffset(f resumeFacts) offset {
	at := f.saved
	at.selection = r.selection.String()
	if at.id == "" {
		if at.tag = f.tag; r.start || !f.startAtEnd {
			at.id = changelog.Start
		}
		return at
	}
	// Older lsnode versions give an event the same message ID for every receiver. If several receivers use that
	// format, add a tag to make the IDs unique. Otherwise keep the format, so that an older version can take
	// over as primary and resend events with matching IDs.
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
