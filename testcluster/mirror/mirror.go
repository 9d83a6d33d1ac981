// Package mirror is a test consumer of lsnode's stream of row changes. It rebuilds the rows of a test database
// from events alone, whichever nodes they come from, and verifies the stream as it goes.
//
// The "before" image of each change must match the mirrored row. The test application simulates a bank, so the
// account balances must add up to the expected total after each transaction. Any table checksums that the
// application stores must match the mirrored tables.
//
// The application also tracks its commits by adding numbered rows to a table named "register". [Mirror.Check]
// compares the mirrored rows of that table with a node's database. A match shows that the stream missed none of
// those commits, and reported none that a failover later discarded.
package mirror

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/oracle"
	"github.com/lsnode/lsnode/walstream"
)

// Mirror consumes the change stream of one database. It is not safe for concurrent use.
type Mirror struct {
	Database     string
	Moves        int      // number of times that Follow has moved on to the next node
	Begins       int      // number of "begin" events, each of which starts a full snapshot
	BeginReasons []string // the reason given in each "begin" event
	// Events holds the CRC-32 of each change event, by event ID, for comparing the streams of different nodes.
	// Events that may legitimately differ between nodes are left out.
	Events map[string]uint32
	Proved int // number of times that a mirrored table matched the checksum stored by the writer

	lastID     string // ID of the last event, from which to resume
	at         walstream.Position
	inSnapshot bool                             // set while the stream is sending all existing rows
	rows       map[string]map[string]oracle.Row // mirrored rows, by table and key
	// proofs holds the expected checksum of each table, by table name. The test application writes these
	// checksums to [oracle.ProofTable], so they arrive in the change stream with the rows that they verify.
	proofs   map[string]uint32
	balances map[string]int64 // balance per account
	sum      int64
	total    int64
	register map[oracle.Key]uint32
}

// New returns an empty mirror of the named database.
func New(database string) *Mirror {
	m := &Mirror{Database: database, Events: map[string]uint32{}}
	m.reset()
	return m
}

func (m *Mirror) reset() {
	m.rows, m.proofs = map[string]map[string]oracle.Row{}, map[string]uint32{}
	m.balances, m.register, m.sum, m.total = map[string]int64{}, map[oracle.Key]uint32{}, 0, 0
}

// ErrWrong indicates that the change stream violated one of its guarantees.
var ErrWrong = errors.New("the changes don't add up")

// errReached stops the stream once the target position is reached.
var errReached = errors.New("reached")

// Follow reads the change stream and applies it to the mirror. It starts with nodes[first], and moves to the
// next node whenever the stream ends. It returns nil when ctx is done.
//
// The optional until callback supplies a target position. Follow also returns nil once the mirror reaches that
// position. Any error wraps [ErrWrong].
func (m *Mirror) Follow(ctx context.Context, nodes []*testcluster.Node, first int,
	until func() walstream.Position) error {
	for i := first; ctx.Err() == nil; i++ {
		n := nodes[i%len(nodes)]
		// If the token file is unreadable, the node rejects the request, and Follow moves on to the next node.
		token, _ := os.ReadFile(filepath.Join(n.DataDir, api.TokenFile))
		client := &api.Client{Address: n.HTTP, Token: strings.TrimSpace(string(token)),
			HTTP: &http.Client{Transport: &http.Transport{DialContext: n.Dial, DisableKeepAlives: true}}}
		since := m.lastID
		if since == "" {
			since = "start"
		}
		err := client.Changes(ctx, m.Database, since, nil, func(c api.Change) error {
			if err := m.Apply(c); err != nil {
				return fmt.Errorf("%w: %s from %s: %w", ErrWrong, c.ID, n.Name, err)
			}
			if until != nil && !m.inSnapshot && m.at.Compare(until()) >= 0 {
				return errReached
			}
			return nil
		})
		if errors.Is(err, ErrWrong) {
			return err
		}
		if errors.Is(err, errReached) {
			return nil
		}
		// An event ID contains "-0." if the node merged several transactions into one change log entry. Other
		// nodes may not have merged the same transactions, and then cannot resume from that ID. Request a full
		// snapshot instead.
		if m.Moves++; strings.Contains(m.lastID, "-0.") {
			m.lastID = ""
		}
		select {
		case <-ctx.Done():
		case <-time.After(50 * time.Millisecond):
		}
	}
	return nil
}

// event holds the fields of a stream event that the mirror uses.
type event struct {
	Op            string
	Key           json.RawMessage
	Before, After json.RawMessage
	Reason        string
	Source        struct{ Table string }
	TableChanges  []tableChange
}

// tableChange describes the change to one table in a schema event.
type tableChange struct {
	Type, ID string
	Table    struct{ Columns []struct{ Name string } }
	From     struct{ Columns []string } // previous name of each column; empty for a new column
}

// row holds the columns that the mirror decodes from the account, meta, proof and register tables.
type row struct {
	Balance     int64
	Name        string
	Value       int64
	Sum         uint32
	Worker, Seq int64
	CRC         uint32
}

// At returns the database position that the mirror has reached. The position comes from the last event ID that
// was a plain bookmark, a string that identifies a commit.
func (m *Mirror) At() walstream.Position { return m.at }

// Apply applies the next event. It returns an error if the event is malformed or inconsistent with the
// mirror's state.
func (m *Mirror) Apply(c api.Change) error {
	m.lastID = c.ID
	// An event ID starts with a bookmark, a string that encodes a database position. If the ID is just the
	// bookmark, save that position in m.at. In the middle of a transaction or snapshot, IDs have a suffix and
	// do not parse.
	if at, err := walstream.ParseBookmark(c.ID); err == nil {
		m.at = at
	}
	var e event
	if c.Type != "" {
		if err := json.Unmarshal(c.Data, &e); err != nil {
			return err
		}
	}
	switch c.Type {
	case "begin":
		m.Begins++
		m.BeginReasons = append(m.BeginReasons, e.Reason)
		m.inSnapshot = true
		m.reset()
	case "complete":
		m.inSnapshot = false
		return m.checkInvariants()
	case "schema":
		for _, change := range e.TableChanges {
			m.alter(change)
		}
	case "transaction":
		return m.checkInvariants()
	case "change":
		// Record the event's checksum for comparison with other nodes. Skip two kinds of events that may differ
		// between nodes:
		//   - events that deliver the table rows of an initial snapshot
		//   - events whose ID contains "-0.", which means that the node merged several transactions into one
		if !m.inSnapshot && !strings.Contains(c.ID, "-0.") {
			m.Events[c.ID] = crc32.ChecksumIEEE(c.Data)
		}
		return m.change(e)
	}
	return nil
}

func (m *Mirror) change(e event) error {
	key := e.Source.Table + string(e.Key)
	if m.rows[e.Source.Table] == nil {
		m.rows[e.Source.Table] = map[string]oracle.Row{}
	}
	rows := m.rows[e.Source.Table]
	was, there := rows[key]
	if !m.inSnapshot && (there != (e.Op != "c") || there && !maps.Equal(was, rowOf(e.Before))) {
		return fmt.Errorf("%s of %s, which it has: %t, before: %.300s", e.Op, key, there, e.Before)
	}
	m.sum -= m.balances[key]
	delete(m.balances, key)
	delete(rows, key)
	known := e.After
	if e.Op == "d" {
		known = e.Before
	}
	var r row
	if err := json.Unmarshal(known, &r); err != nil && (e.Source.Table == "account" || e.Source.Table == "register") {
		return err
	}
	if e.Source.Table == "register" {
		delete(m.register, oracle.Key{Worker: r.Worker, Seq: r.Seq})
	}
	if e.Op == "d" {
		return nil
	}
	rows[key] = rowOf(e.After)
	switch e.Source.Table {
	case "account":
		m.balances[key] = r.Balance
		m.sum += r.Balance
	case oracle.ProofTable:
		m.proofs[r.Name] = r.Sum
	case "meta":
		m.total = r.Value
	case "register":
		m.register[oracle.Key{Worker: r.Worker, Seq: r.Seq}] = r.CRC
	}
	return nil
}

// alter applies a schema change to the mirrored rows of a table. It assumes that tables are not renamed and
// that new columns have no default.
func (m *Mirror) alter(change tableChange) {
	if change.Type != "ALTER" {
		delete(m.rows, change.ID)
	}
	for key, was := range m.rows[change.ID] {
		row := oracle.Row{}
		for i, from := range change.From.Columns {
			if value, has := was[from]; has {
				row[change.Table.Columns[i].Name] = value
			}
		}
		m.rows[change.ID][key] = row
	}
}

// rowOf returns the per-column checksums of a JSON row from an event.
func rowOf(text json.RawMessage) oracle.Row {
	var row map[string]any
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	_ = decoder.Decode(&row) // invalid JSON yields an empty row
	return oracle.RowOf(row)
}

// checkInvariants checks that the bank's account balances add up to the expected total. It also compares the
// mirrored tables with the checksums that the test application stored. It does nothing while the stream is
// still sending the existing rows (a snapshot), because the mirror is then incomplete.
func (m *Mirror) checkInvariants() error {
	if m.inSnapshot {
		return nil
	}
	if m.sum != m.total {
		return fmt.Errorf("the accounts have %d, and not %d", m.sum, m.total)
	}
	for table, want := range m.proofs {
		var sum uint32
		for _, row := range m.rows[table] {
			sum += row.Sum()
		}
		if sum != want {
			return fmt.Errorf("the %d rows of %s have the checksum %d, and its writer says %d", len(m.rows[table]), table, sum,
				want)
		}
		m.Proved++
	}
	return nil
}

// Check returns an error if the mirror's copy of the table "register" differs from that table in the database
// at path. The test application tracks its commits by adding numbered rows to that table.
func (m *Mirror) Check(ctx context.Context, path string) error {
	have, err := oracle.Rows(ctx, path)
	if err != nil {
		return err
	}
	if maps.Equal(have, m.register) {
		return nil
	}
	var missing, extra []oracle.Key
	for k := range have {
		if _, ok := m.register[k]; !ok {
			missing = append(missing, k)
		}
	}
	for k := range m.register {
		if _, ok := have[k]; !ok {
			extra = append(extra, k)
		}
	}
	return fmt.Errorf("%w: %d of %d rows were never told of, such as %v; %d that were told of are not there, such as %v",
		ErrWrong,
		len(missing), len(have), missing[:min(3, len(missing))], len(extra), extra[:min(3, len(extra))])
}

// Same compares the change events that two mirrors have in common, matched by ID, and returns their number.
// It returns an error if two events with the same ID differ.
func (m *Mirror) Same(other *Mirror) (both int, err error) {
	for _, id := range slices.Sorted(maps.Keys(m.Events)) {
		if sum, ok := other.Events[id]; ok {
			both++
			if sum != m.Events[id] {
				return both, fmt.Errorf("%w: two nodes say different things of %s", ErrWrong, id)
			}
		}
	}
	return both, nil
}
