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

// ID is what a place is called where its URL would be too long or tell too much: in the cluster's
// state and in names of files.
func ID(url string) string {
	sum := sha256.Sum256([]byte(url))
	return hex.EncodeToString(sum[:8])
}

// told is what the cluster was told of a database's archive.
type told struct {
	archiver.Report // of one place: earlier versions know this much
	// Place is the ID of that one; "": an earlier version has told it, of its only one
	Place  string                     `json:"place,omitempty"`
	Others map[string]archiver.Report `json:"others,omitempty"`
}

// parse reads what [Reports.Tell] has told, or an earlier version.
func parse(raw json.RawMessage) (t told, err error) {
	if t.Report, err = archiver.ParseReport(raw); err != nil || len(raw) == 0 {
		return t, err
	}
	if err := json.Unmarshal(raw, &t); err != nil {
		return told{}, fmt.Errorf("decode archive report: %w", err)
	}
	t.Version = 0 // means nothing in memory
	return t, nil
}

// of returns what was told of one of these places.
func (t told) of(ids []string, id string) archiver.Report {
	other, known := t.Others[id]
	switch {
	case known:
		return other
	case t.Place == id, t.Place == "" && id == ids[0]:
		return t.Report
	case len(ids) == 1 && len(t.Others) == 0: // the nodes name their only place in different ways
		return t.Report
	}
	return archiver.Report{}
}

// Reports keeps in the cluster's state what is archived where, during one term or none. It is safe for
// concurrent use.
type Reports struct {
	ids []string // of the places, the first one first
	// state returns what the cluster was told last of a database, tell tells it.
	state func(db string) json.RawMessage
	tell  func(ctx context.Context, db string, raw json.RawMessage) error

	mu      sync.Mutex
	telling map[string]chan told // by database: what was told last, while nobody tells more; guarded by mu
}

// NewReports returns the reports of places, by their URLs.
func NewReports(urls []string, state func(db string) json.RawMessage,
	tell func(context.Context, string, json.RawMessage) error) *Reports {
	r := &Reports{state: state, tell: tell, telling: map[string]chan told{}}
	for _, url := range urls {
		r.ids = append(r.ids, ID(url))
	}
	return r
}

// Of returns what the cluster knows of a database in a place, by its number.
func (r *Reports) Of(db string, place int) (archiver.Report, error) {
	t, err := parse(r.state(db))
	return t.of(r.ids, r.ids[place]), err
}

// Tell tells the cluster how a database stands in a place. What it knows of the other places stays, of
// those that this node has.
func (r *Reports) Tell(ctx context.Context, db string, place int, report archiver.Report) error {
	last := r.last(db)
	var was told
	select { // or two places would undo what the other one has told
	case was = <-last:
	case <-ctx.Done():
		return ctx.Err()
	}
	next := told{Place: r.ids[0]}
	for i, id := range r.ids {
		is := was.of(r.ids, id)
		if i == place {
			is = report
		}
		if i == 0 {
			next.Report = is
			continue
		}
		if next.Others == nil {
			next.Others = map[string]archiver.Report{}
		}
		next.Others[id] = is
	}
	raw, err := next.encode()
	if err == nil {
		err = r.tell(ctx, db, raw)
	}
	// What could not be told, or not be heard to have been, is told again and true all the same.
	last <- next
	return err
}

// last returns what holds the report that was told last of a database.
func (r *Reports) last(db string) chan told {
	r.mu.Lock()
	defer r.mu.Unlock()
	last := r.telling[db]
	if last == nil {
		last = make(chan told, 1)
		t, _ := parse(r.state(db)) // what can't be read was said to be so, and is replaced
		last <- t
		r.telling[db] = last
	}
	return last
}

func (t told) encode() (json.RawMessage, error) {
	head, err := t.Report.Encode()
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(head, &t.Report); err != nil { // with its version
		return nil, fmt.Errorf("encode archive report: %w", err)
	}
	raw, err := json.Marshal(t)
	if err != nil {
		return nil, fmt.Errorf("encode archive report: %w", err)
	}
	return raw, nil
}
