// Package mirror is a program that reads which rows change in a bank's database, and believes nothing: it builds the
// rows of events alone, whichever node it reads them from.
//
// The stream proves itself. What was there before a change must be what the mirror has, the money must add up at the
// end of each transaction, and so must the checksums of tables where a writer keeps them. In the end there must be just
// the rows that the copies have: so none was missed, and none was told that a failover took back.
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

// Mirror is one reader of one database. One goroutine uses it.
type Mirror struct {
	Database string
	Moves    int               // from one node to another
	Begins   int               // times that it was told to read all rows
	Why      []string          // reasons for that
	Events   map[string]uint32 // check sums of changes, by ID
	Proved   int               // times that a table had the checksum that its writer keeps

	last    string // ID
	at      walstream.Position
	reading bool                             // all rows are read
	rows    map[string]map[string]oracle.Row // by table and key
	proofs  map[string]uint32                // what the writer says of tables
	money   map[string]int64                 // of the accounts
	sum     int64
	total   int64
	told    map[oracle.Key]uint32
}

// New returns a mirror that has nothing yet.
func New(database string) *Mirror {
	m := &Mirror{Database: database, Events: map[string]uint32{}}
	m.forget()
	return m
}

func (m *Mirror) forget() {
	m.rows, m.proofs = map[string]map[string]oracle.Row{}, map[string]uint32{}
	m.money, m.told, m.sum, m.total = map[string]int64{}, map[oracle.Key]uint32{}, 0, 0
}

// ErrWrong says that the stream is not what it promises.
var ErrWrong = errors.New("the changes don't add up")

// errReached ends a stream.
var errReached = errors.New("reached")

// Follow reads from one node after the other, from a given one on, until ctx ends, or it has all up to a commit that
// until says, if that is not nil. Errors are [ErrWrong] only.
func (m *Mirror) Follow(ctx context.Context, nodes []*testcluster.Node, first int,
	until func() walstream.Position) error {
	for i := first; ctx.Err() == nil; i++ {
		n := nodes[i%len(nodes)]
		token, _ := os.ReadFile(filepath.Join(n.DataDir, api.TokenFile)) // without one the node says no
		client := &api.Client{Address: n.HTTP, Token: strings.TrimSpace(string(token)),
			HTTP: &http.Client{Transport: &http.Transport{DialContext: n.Dial, DisableKeepAlives: true}}}
		since := m.last
		if since == "" {
			since = "start"
		}
		err := client.Changes(ctx, m.Database, since, nil, func(c api.Change) error {
			if err := m.Take(c); err != nil {
				return fmt.Errorf("%w: %s from %s: %w", ErrWrong, c.ID, n.Name, err)
			}
			if until != nil && !m.reading && m.at.Compare(until()) >= 0 {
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
		if m.Moves++; strings.Contains(m.last, "-0.") { // in the middle of what that node had merged: others tell it in steps
			m.last = ""
		}
		select {
		case <-ctx.Done():
		case <-time.After(50 * time.Millisecond):
		}
	}
	return nil
}

// event is what the mirror reads of one.
type event struct {
	Op            string
	Key           json.RawMessage
	Before, After json.RawMessage
	Reason        string
	Source        struct{ Table string }
	TableChanges  []tableChange
}

// tableChange is what it reads of what has happened to a table.
type tableChange struct {
	Type, ID string
	Table    struct{ Columns []struct{ Name string } }
	From     struct{ Columns []string } // which column each one was; empty: none
}

// row is what it reads of rows that it knows.
type row struct {
	Balance     int64
	Name        string
	Value       int64
	Sum         uint32
	Worker, Seq int64
	CRC         uint32
}

// At returns up to which commit the mirror has everything.
func (m *Mirror) At() walstream.Position { return m.at }

// Take takes the next event. An error says that it can't be.
func (m *Mirror) Take(c api.Change) error {
	m.last = c.ID
	if at, err := walstream.ParseBookmark(strings.Join(strings.SplitN(c.ID, "-", 3)[:2], "-")); err == nil &&
		(strings.Count(c.ID, "-") == 1) {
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
		m.Why = append(m.Why, e.Reason)
		m.reading = true
		m.forget()
	case "complete":
		m.reading = false
		return m.addsUp()
	case "schema":
		for _, change := range e.TableChanges {
			m.alter(change)
		}
	case "transaction":
		return m.addsUp()
	case "change":
		if !m.reading && !strings.Contains(c.ID, "-0.") { // of what a node has merged it has IDs of its own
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
	if !m.reading && (there != (e.Op != "c") || there && !maps.Equal(was, rowOf(e.Before))) {
		return fmt.Errorf("%s of %s, which it has: %t, before: %.300s", e.Op, key, there, e.Before)
	}
	m.sum -= m.money[key]
	delete(m.money, key)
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
		delete(m.told, oracle.Key{Worker: r.Worker, Seq: r.Seq})
	}
	if e.Op == "d" {
		return nil
	}
	rows[key] = rowOf(e.After)
	switch e.Source.Table {
	case "account":
		m.money[key] = r.Balance
		m.sum += r.Balance
	case oracle.ProofTable:
		m.proofs[r.Name] = r.Sum
	case "meta":
		m.total = r.Value
	case "register":
		m.told[oracle.Key{Worker: r.Worker, Seq: r.Seq}] = r.CRC
	}
	return nil
}

// alter does to the rows of a table what has happened to it. It keeps its name, and no column gets a default.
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

// rowOf returns the checksums of a row in an event.
func rowOf(text json.RawMessage) oracle.Row {
	var row map[string]any
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	_ = decoder.Decode(&row) // what is no row has the sum of none
	return oracle.RowOf(row)
}

// addsUp checks the money, and the tables of which a writer keeps checksums.
func (m *Mirror) addsUp() error {
	if m.reading {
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

// Check compares what the mirror was told with what a copy has.
func (m *Mirror) Check(ctx context.Context, path string) error {
	have, err := oracle.Rows(ctx, path)
	if err != nil {
		return err
	}
	if maps.Equal(have, m.told) {
		return nil
	}
	var missing, extra []oracle.Key
	for k := range have {
		if _, ok := m.told[k]; !ok {
			missing = append(missing, k)
		}
	}
	for k := range m.told {
		if _, ok := have[k]; !ok {
			extra = append(extra, k)
		}
	}
	return fmt.Errorf("%w: %d of %d rows were never told of, such as %v; %d that were told of are not there, such as %v",
		ErrWrong,
		len(missing), len(have), missing[:min(3, len(missing))], len(extra), extra[:min(3, len(extra))])
}

// Same says if another mirror was told something else under the same ID.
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
