package replay

import (
	"cmp"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/optional/rows"
	"github.com/lsnode/lsnode/walstream"
)

// maxPeaks is how many restore points, and how many runs, a [Ranking] retains.
const maxPeaks = 10

// Summary finds the restore points that are most likely to contain a mistake. It ranks them per table, so that a
// busy table cannot hide a quiet one. Its methods Event and Done make a [Visitor]. Call Finish after the replay.
type Summary struct {
	Points int             `json:"restore_points"`
	Tables []*TableSummary `json:"tables"` // sorted by name
	Schema []SchemaChange  `json:"schema_changes"`
	Gaps   []Point         `json:"gaps"`

	changed []*runTracker // those with rows in the current restore point
}

// TableSummary counts the changed rows of one table.
type TableSummary struct {
	Name     string  `json:"name"`
	Deleted  Ranking `json:"deleted"`
	Updated  Ranking `json:"updated"`
	Inserted Ranking `json:"inserted"`
}

// Ranking counts one kind of change to a table.
type Ranking struct {
	Rows    int64          `json:"rows"`
	Points  int            `json:"restore_points"`
	First   walstream.TXID `json:"first_txid,omitzero"`
	Last    walstream.TXID `json:"last_txid,omitzero"`
	Largest []Peak         `json:"largest,omitempty"` // most rows first, and then newest first
	Runs    []Run          `json:"runs,omitempty"`    // in the same order

	pending  int64         // rows in the current restore point
	trackers []*runTracker // one for deletions, or one for each updated column
}

// Peak is the number of rows that one restore point changed.
type Peak struct {
	Point
	Rows int64  `json:"rows"`
	Undo string `json:"undo"` // the command that reverses the change; set by the caller
}

// SchemaChange is a table that was created, altered or dropped.
type SchemaChange struct {
	Point
	Table  string  `json:"table"`
	Op     rows.Op `json:"change"`
	Detail string  `json:"detail,omitempty"`
	Drops  bool    `json:"-"`              // a table or column was dropped
	Undo   string  `json:"undo,omitempty"` // as in Peak
}

// NewSummary returns an empty Summary.
func NewSummary() *Summary {
	return &Summary{Tables: []*TableSummary{}, Schema: []SchemaChange{}, Gaps: []Point{}}
}

// Event counts one change.
func (s *Summary) Event(p Point, e rows.Event) error {
	switch e.Op {
	case rows.Delete:
		r := &s.table(e.Table.Name).Deleted
		r.pending++
		s.countInRun(r.deletionTracker())
	case rows.Update:
		r := &s.table(e.Table.Name).Updated
		r.pending++
		for i := range e.After {
			if !e.Before[i].Equal(e.After[i]) {
				s.countInRun(r.columnTracker(e.Table.Columns[i].Name))
			}
		}
	case rows.Create:
		s.table(e.Table.Name).Inserted.pending++
	case rows.TableCreated, rows.TableAltered, rows.TableDropped:
		kept := slices.DeleteFunc(slices.Clone(e.From), func(from int) bool { return from < 0 })
		s.Schema = append(s.Schema, SchemaChange{Point: p, Table: e.Table.Name, Op: e.Op, Detail: DescribeAlter(e),
			Drops: e.Op == rows.TableDropped || e.Was != nil && len(kept) < len(e.Was.Columns)})
	}
	return nil
}

func (s *Summary) table(name string) *TableSummary {
	i, found := slices.BinarySearchFunc(s.Tables, name, func(t *TableSummary, name string) int { return cmp.Compare(t.Name, name) })
	if !found {
		s.Tables = slices.Insert(s.Tables, i, &TableSummary{Name: name})
	}
	return s.Tables[i]
}

// Done ranks a restore point after its events.
func (s *Summary) Done(p Point) error {
	s.Points++
	if p.Gap {
		s.Gaps = append(s.Gaps, p)
	}
	for _, t := range s.Tables {
		t.Deleted.rank(p)
		t.Updated.rank(p)
		t.Inserted.rank(p)
	}
	for _, tracker := range s.changed {
		tracker.extend(p, s.Points)
	}
	s.changed = s.changed[:0]
	return nil
}

func (r *Ranking) rank(p Point) {
	if r.pending == 0 {
		return
	}
	r.Rows += r.pending
	r.Points++
	r.First = cmp.Or(r.First, p.First)
	r.Last = p.TXID
	i, _ := slices.BinarySearchFunc(r.Largest, r.pending, func(p Peak, n int64) int { return cmp.Compare(n, p.Rows) })
	r.Largest = slices.Insert(r.Largest, i, Peak{Point: p, Rows: r.pending})
	r.Largest = r.Largest[:min(len(r.Largest), maxPeaks)]
	r.pending = 0
}

// DescribeAlter says how a TableAltered event changed the table's name and columns. Otherwise it returns "".
func DescribeAlter(e rows.Event) string {
	if e.Op != rows.TableAltered {
		return ""
	}
	var parts []string
	if e.Was.Name != e.Table.Name {
		parts = append(parts, "renamed from "+e.Was.Name)
	}
	for i, c := range e.Was.Columns {
		if to := slices.Index(e.From, i); to < 0 {
			parts = append(parts, "column "+c.Name+" dropped")
		} else if name := e.Table.Columns[to].Name; name != c.Name {
			parts = append(parts, "column "+c.Name+" renamed to "+name)
		}
	}
	for i, from := range e.From {
		if from < 0 {
			parts = append(parts, "column "+e.Table.Columns[i].Name+" added")
		}
	}
	return strings.Join(parts, ", ")
}
