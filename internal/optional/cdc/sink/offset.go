package sink

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"github.com/lsnode/lsnode/internal/optional/cdc/changelog"
)

// An offset records how far a database's row changes have been delivered to one receiver. The cluster state
// stores it as a string of the struct's fields:
//
//	id[/begins[/tag;tagEpoch;selection[&known=digests][&held=table,source,renamed[,column]]][/complete]]
//
// The text "/complete" is literal, and is present if the complete field is true.
//
// Older lsnode versions do not write the part with semicolons. If they read that part, they take the begins
// field to be zero, but still resume at the right event.
type offset struct {
	// id is the ID of the change event after which delivery resumes. That is normally the last event that the
	// receiver acknowledged. There are two special values:
	//   - An empty string sends only new changes.
	//   - [changelog.Start] sends all existing rows first.
	id string
	// Number of times that a full copy of some or all tables was started. It is part of each message ID, so
	// that resent rows are not dropped as duplicates.
	begins int
	// True if an event of type "complete", which tells the client that it now has all rows, is still to be
	// delivered.
	complete bool

	// The tag is a random string that makes this subscription's message IDs unique. Receivers drop messages
	// whose ID they have seen. Without the tag, another subscription could have used the same IDs, even a
	// deleted one with the same name. Older lsnode versions wrote no tag.
	tag string
	// tagEpoch is the first epoch whose events get the random tag in their message IDs. An older lsnode version
	// may have sent earlier events without a tag, and those events must keep their IDs if they are resent.
	tagEpoch uint64
	// selection records the sink's table and column options, encoded by [selection.String]. Comparing it with
	// the current options shows which tables the user has added since.
	selection string
	// held is the new table at which delivery has paused, or zero; see [selection.checkCopy].
	held changelog.Copy
	// known lists the tables that cannot pause a snapshot; see [delivery.trackTables]. It is empty until a sink with
	// exclusions has read the schema.
	known tableSet
}

// These marks precede fields of an encoded offset. Older lsnode versions ignore them as unknown options.
const (
	knownMark = "&known="
	heldMark  = "&held="
)

// String encodes the offset for storage in the cluster state.
func (p offset) String() string {
	hasOptions := p.tag != "" || p.selection != "" // Known and held tables imply a selection.
	if p.id == "" || p.begins == 0 && !p.complete && !hasOptions {
		return p.id
	}
	s := p.id + "/" + strconv.Itoa(p.begins)
	if hasOptions {
		s += "/" + p.tag + ";" + strconv.FormatUint(p.tagEpoch, 10) + ";" + p.selection
	}
	if p.known != "" {
		s += knownMark + string(p.known)
	}
	if p.held.Table != "" {
		s += fmt.Sprintf("%s%s,%s,%t", heldMark, url.QueryEscape(p.held.Table), url.QueryEscape(p.held.Source), p.held.Renamed)
		if p.held.Column != "" {
			s += "," + url.QueryEscape(p.held.Column)
		}
	}
	if p.complete {
		s += "/" + changelog.Complete
	}
	return s
}

// parseOffset is the inverse of String. Missing and malformed parts are zero.
func parseOffset(s string) (p offset) {
	s, p.complete = strings.CutSuffix(s, "/"+changelog.Complete)
	s, held, _ := strings.Cut(s, heldMark)
	if fields := strings.Split(held+",", ","); len(fields) > 3 {
		p.held.Table, _ = url.QueryUnescape(fields[0])
		p.held.Source, _ = url.QueryUnescape(fields[1])
		p.held.Renamed = fields[2] == "true"
		p.held.Column, _ = url.QueryUnescape(fields[3])
	}
	s, known, _ := strings.Cut(s, knownMark)
	p.known = tableSet(known)
	p.id, s, _ = strings.Cut(s, "/")
	begins, s, _ := strings.Cut(s, "/")
	p.tag, s, _ = strings.Cut(s, ";")
	epoch, selection, _ := strings.Cut(s, ";")
	p.begins, _ = strconv.Atoi(begins)
	p.tagEpoch, _ = strconv.ParseUint(epoch, 10, 64)
	p.selection = selection
	return p
}

// The untagged method reports whether the offset originates from an older lsnode version. Such an offset has an
// event ID but no tag. The tag is a random string that newer versions add to message IDs to make them unique.
func (p offset) untagged() bool { return p.id != "" && p.tag == "" }

func newTag() string { return strings.ToLower(rand.Text()[:8]) }

// withBackfill adds a request to send all rows of some tables to a delivery offset, and returns the new offset; see
// [changelog.WithBackfill]. The table names become part of the offset, so it fails if they do not fit.
func (p offset) withBackfill(followed, added []string) (_ offset, err error) {
	p.id, err = changelog.WithBackfill(p.id, followed, added)
	if errors.Is(err, changelog.ErrSnapshotting) {
		err = fmt.Errorf(`%w; retry after the sink receives "complete"`, err)
	}
	if err != nil {
		return offset{}, err
	}
	// The receiver drops messages whose ID it has seen. Increment the "begins" counter, which is part of each
	// ID, so that the resent rows get new IDs. Also clear the "complete" flag, which would announce that all
	// rows have arrived.
	p.begins, p.tagEpoch, p.complete = p.begins+1, 0, false
	if len(p.String())+maxScanLen > maxOffsetLen {
		return offset{}, errors.New(`too many tables would be waiting; request fewer, and the others after the sink receives "complete"`)
	}
	return p, nil
}

// resumeFacts holds the inputs that decide from which offset a database's changes are sent to a receiver.
type resumeFacts struct {
	saved offset // from the cluster state; zero if there is none
	// startAtEnd is true if a new sink, such as a webhook, is being added to a database that the cluster
	// already replicates. The sink then skips the existing rows and gets only new changes, unless it has the
	// option from=start.
	startAtEnd bool
	// True if another receiver of this database's changes still gets message IDs in the format of older lsnode
	// versions. Those IDs do not identify the receiver. If this receiver used that format too, both would get
	// the same ID for an event.
	shared bool
	epoch  uint64 // epoch in which this node is primary
	// tag is a random string with which message IDs can be made unique.
	tag string
}

// firstOffset returns the point from which row changes are sent to this receiver:
//   - With saved progress, delivery continues from there.
//   - A receiver that was just added to an existing database gets only new changes.
//   - Any other receiver gets all existing rows first.
//
// The option from=start requests existing rows in the first two cases as well. With saved progress, it applies
// to newly subscribed tables.
func (r *Receiver) firstOffset(f resumeFacts) offset {
	at := f.saved
	at.selection = r.selection.String()
	if len(r.selection.sources()) == 0 {
		at.known = ""
	}
	if r.selection.checkCopy(at.held) == nil {
		at.held = changelog.Copy{}
	}
	if at.id == "" {
		if at.tag = f.tag; r.start || !f.startAtEnd {
			at.id = changelog.Start
		}
		return at
	}
	// An untagged offset comes from an older lsnode version, whose message IDs do not identify the receiver. If
	// another receiver is also untagged, their IDs would collide, so add a tag. Otherwise stay untagged, so
	// that an older version can take over as primary and resend events with matching IDs.
	if at.untagged() && f.shared {
		at.tag, at.tagEpoch = f.tag, f.epoch
	}
	if !r.start {
		return at
	}
	widened, added, known := r.selection.addedSince(f.saved.selection)
	if known && len(widened)+len(added) == 0 {
		return at
	}
	if next, err := at.withBackfill(widened, added); known && err == nil {
		return next
	}
	at.id, at.complete = changelog.Start, false
	return at
}
