package fanout

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"sync"

	"github.com/lsnode/lsnode/archive/archiver"
)

// ID returns a short hash that identifies a destination in the replicated state and in file names, where
// its URL would be too long or reveal too much.
func ID(url string) string {
	sum := sha256.Sum256([]byte(url))
	return hex.EncodeToString(sum[:8])
}

// progressRecord is one database's archive progress as stored in the replicated state.
type progressRecord struct {
	// The embedded Report holds a database's upload progress for the first archive destination. Earlier lsnode
	// versions read only this report. They ignore the Others field, which covers the remaining destinations.
	archiver.Report
	// The Destination field identifies the archive destination that the embedded Report describes. Earlier lsnode
	// versions support only one destination and leave the field empty.
	Destination string                     `json:"place,omitempty"`
	Others      map[string]archiver.Report `json:"others,omitempty"`
}

// parse decodes a database's archive progress, as written by [Reports.Publish] or by an earlier lsnode version.
func parse(raw json.RawMessage) (t progressRecord, err error) {
	if t.Report, err = archiver.ParseReport(raw); err != nil || len(raw) == 0 {
		return t, err
	}
	if err := json.Unmarshal(raw, &t); err != nil {
		return progressRecord{}, fmt.Errorf("decode archive report: %w", err)
	}
	t.Version = 0 // the format version matters only in the encoded form
	return t, nil
}

// reportFor returns the recorded upload progress of the archive destination with the given ID, or the zero
// value.
//
// The ids slice lists all configured destinations. Progress that an earlier lsnode version saved without an ID
// is attributed to the first of them.
func (t progressRecord) reportFor(ids []string, id string) archiver.Report {
	other, known := t.Others[id]
	switch {
	case known:
		return other
	case t.Destination == id, t.Destination == "" && id == ids[0]:
		return t.Report
	// This node has a single archive destination, and t records upload progress for a single destination.
	// Assume that both are the same destination even if the IDs differ, because IDs come from URLs that can
	// vary between hosts.
	case len(ids) == 1 && len(t.Others) == 0:
		return t.Report
	}
	return archiver.Report{}
}

// The Reports type saves each archive destination's upload progress in Raft. It is safe for concurrent use.
//
// It caches the progress, and would miss updates by other primaries. A node must therefore create a new
// instance each time it becomes primary.
type Reports struct {
	ids []string // destination IDs in configuration order
	// load reads a database's encoded archive progress from the replicated state, and save replaces it.
	load func(db string) json.RawMessage
	save func(ctx context.Context, db string, raw json.RawMessage) error

	mu sync.Mutex
	// slots holds each database's latest archive progress, in a channel that also serves as its lock. The map
	// is guarded by mu.
	slots map[string]chan progressRecord
	swept int // the number of slots after the last search for unused ones
}

// NewReports returns a Reports for the destinations with the given URLs.
func NewReports(urls []string, load func(db string) json.RawMessage,
	save func(context.Context, string, json.RawMessage) error) *Reports {
	r := &Reports{load: load, save: save, slots: map[string]chan progressRecord{}}
	for _, url := range urls {
		r.ids = append(r.ids, ID(url))
	}
	return r
}

// Decode returns the progress that a database's record shows for the destination with the given index.
func (r *Reports) Decode(raw json.RawMessage, index int) (archiver.Report, error) {
	t, err := parse(raw)
	return t.reportFor(r.ids, r.ids[index]), err
}

// Publish saves a database's upload progress for one archive destination in the replicated state. The index
// selects one of this node's configured destinations.
//
// The other configured destinations keep their saved progress. Progress for any destination that this node does
// not have is dropped.
func (r *Reports) Publish(ctx context.Context, db string, index int, report archiver.Report) error {
	last := r.slot(db)
	var prev progressRecord
	select { // serialize updates, or two destinations would overwrite each other's reports
	case prev = <-last:
	case <-ctx.Done():
		return ctx.Err()
	}
	next := progressRecord{Destination: r.ids[0]}
	for i, id := range r.ids {
		current := prev.reportFor(r.ids, id)
		if i == index {
			current = report
		}
		if i == 0 {
			next.Report = current
			continue
		}
		if next.Others == nil {
			next.Others = map[string]archiver.Report{}
		}
		next.Others[id] = current
	}
	raw, err := next.encode()
	if err == nil {
		err = r.save(ctx, db, raw)
	}
	// The channel named "last" holds this database's progress record and doubles as its lock. Put the updated
	// record back, which releases the lock. Do so even if saving failed, so that the next Publish saves this
	// update too.
	last <- next
	return err
}

// slot returns the channel that holds a database's latest archive progress. The channel also serves as a lock:
// a writer receives the value and sends back the updated one.
func (r *Reports) slot(db string) chan progressRecord {
	r.mu.Lock()
	defer r.mu.Unlock()
	last := r.slots[db]
	if last == nil {
		if len(r.slots) >= 2*r.swept { // Deleted databases have no record, and must not accumulate.
			for name, slot := range r.slots {
				if len(slot) == 1 && r.load(name) == nil {
					delete(r.slots, name)
				}
			}
			r.swept = len(r.slots)
		}
		last = make(chan progressRecord, 1)
		// If the stored progress cannot be decoded, ignore the error. The next call to Publish replaces the bad
		// record.
		t, _ := parse(r.load(db))
		last <- t
		r.slots[db] = last
	}
	return last
}

func (t progressRecord) encode() (json.RawMessage, error) {
	head, err := t.Report.Encode()
	if err != nil {
		return nil, err
	}
	// The JSON for t must include a format version. Report.Encode writes the version into its output, but does
	// not set it in t.Report. Decode that output into t.Report to fill in the version.
	if err := json.Unmarshal(head, &t.Report); err != nil {
		return nil, fmt.Errorf("encode archive report: %w", err)
	}
	raw, err := json.Marshal(t)
	if err != nil {
		return nil, fmt.Errorf("encode archive report: %w", err)
	}
	return raw, nil
}
