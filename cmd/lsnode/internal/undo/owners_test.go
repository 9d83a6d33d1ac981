package undo

import (
	"database/sql"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/cmd/lsnode/internal/sqldiff"
	"github.com/lsnode/lsnode/internal/optional/sql/sqlscript"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// ownedRow has the literals of a row's values, apart from its keys.
type ownedRow struct{ v, owner string }

// ownedRows maps labels to rows.
type ownedRows map[string]ownedRow

func (s ownedSchema) rows(t *testing.T, db *sql.DB) ownedRows {
	all := ownedRows{}
	for _, table := range s.tables {
		for _, row := range query(t, db, "SELECT label, v, owner FROM "+table.name) {
			values := strings.Split(strings.Trim(row, "()"), ", ")
			all[values[0]] = ownedRow{values[1], values[2]}
		}
	}
	return all
}

// recovery is a script that should apply the difference between two states to a database that has changed since.
type recovery struct {
	from, to ownedRows
	db       *sql.DB
	script   string
}

// scenario generates a history. With collisions, both authors write the same rows, and use the same IDs and numbers.
type scenario struct {
	first, later *author
	setup        string
	collisions   bool
}

func newScenario(s ownedSchema, r *rand.Rand, collisions bool) scenario {
	sc := scenario{first: &author{Rand: r, ownedSchema: s, name: "first"}, collisions: collisions}
	sc.setup = sc.first.setup()
	sc.later = &author{Rand: r, ownedSchema: s, name: "later", number: sc.first.number}
	if !collisions {
		sc.later.number += 1000
		sc.later.ownIDs = true
	}
	return sc
}

// laterWrites avoids collisions by leaving group 0 alone, and by only editing group 2.
func (sc scenario) laterWrites(separator string) string {
	a := sc.later
	if sc.collisions {
		return a.traffic(1+a.IntN(10), 0, separator)
	}
	return a.writes(6, 1, "; ", a.insert, a.edit, a.move) + separator + a.writes(3, 2, "; ", a.edit)
}

func (sc scenario) undo(t *testing.T) recovery {
	a := sc.first
	h := newHistory(t, sc.setup)
	r := recovery{db: h.DB, to: a.rows(t, h.DB)}
	o := Options{Updates: true}
	for _, table := range a.tables {
		o.Tables = append(o.Tables, table.name)
	}
	if sc.collisions {
		sc.later.number -= 10 // The deleted rows' numbers are free again.
	}
	mistake, later := a.writes(1+a.IntN(4), 0, "; ", a.delete, a.delete, a.move), sc.laterWrites(" | ")
	t.Logf("mistake: %s\nlater: %s", mistake, later)
	o = h.mistake(mistake, o)
	r.from = a.rows(t, h.DB)
	h.commit(later)
	var err error
	if r.script, err = h.undo(o); r.script == "" {
		t.Fatal(err)
	}
	return r
}

func (sc scenario) quarantine(t *testing.T, known bool) recovery {
	a := sc.first
	lost, later := a.traffic(20, 0, "; ")+";"+a.writes(4, 2, "; ", a.insert), sc.laterWrites("; ")
	t.Logf("lost: %s\nlater: %s", lost, later)
	branch, kept, now := reference(t, sc.setup), reference(t, sc.setup, lost), reference(t, sc.setup, later)
	save := func(db *sql.DB, path string) string {
		if _, err := db.Exec("PRAGMA synchronous=OFF; VACUUM INTO ?", path); err != nil {
			t.Fatal(err)
		}
		return path
	}
	dir := t.TempDir()
	o := sqldiff.Options{Dir: dir, Branch: func(_, path string) (bool, error) {
		save(branch, path)
		return known, nil
	}}
	var out strings.Builder
	_, err := sqldiff.Compare(t.Context(), save(kept, filepath.Join(dir, "kept")), save(now, filepath.Join(dir, "now")), sqlscript.NewWriter(&out), o)
	if err != nil {
		t.Fatal(err)
	}
	return recovery{from: a.rows(t, branch), to: a.rows(t, kept), db: now, script: out.String()}
}

func TestScriptsGiveNoRowAnotherOwner(t *testing.T) {
	testenv.Extended(t, "builds many archives")
	t.Parallel()
	seed := testenv.Seed(t)
	known := func(sc scenario, t *testing.T) recovery { return sc.quarantine(t, true) }
	unknown := func(sc scenario, t *testing.T) recovery { return sc.quarantine(t, false) }
	for tool, c := range map[string]struct {
		generate   func(scenario, *testing.T) recovery
		collisions bool
	}{
		"undo":                             {scenario.undo, true},
		"undo without collisions":          {scenario.undo, false},
		"quarantine":                       {known, true},
		"quarantine without collisions":    {known, false},
		"quarantine from an unknown state": {unknown, true},
	} {
		for name, s := range ownedSchemas {
			for round := range testenv.ByTier[uint64](2, 5, 100) {
				t.Run(fmt.Sprint(tool, "/", name, "/", round), func(t *testing.T) {
					r := c.generate(newScenario(s, rand.New(rand.NewPCG(seed, round)), c.collisions), t)
					t.Log(r.script)
					before := s.rows(t, r.db)
					if _, err := r.db.Exec(r.script); err != nil {
						t.Fatalf("the script failed: %v", err)
					}
					s.checkOwners(t, r.db)
					r.checkRows(t, before, s.rows(t, r.db), c.collisions)
				})
			}
		}
	}
}

// checkOwners also rejects orphans, because the next row with the parent's key would own them.
func (s ownedSchema) checkOwners(t *testing.T, db *sql.DB) {
	for _, table := range s.tables {
		if table.parent == "" {
			continue
		}
		wrong := query(t, db, fmt.Sprintf(`SELECT c.label, c.owner, p.label FROM %s AS c LEFT JOIN %s AS p ON (p.%s) = (+c.%s)
			WHERE c.owner IS NOT 'of ' || p.label`, table.name, table.parent,
			strings.ReplaceAll(table.to, ", ", ", p."), strings.ReplaceAll(table.from, ", ", ", +c.")))
		if len(wrong) > 0 {
			t.Errorf("rows of %s have another owner (row, true owner, parent): %v", table.name, wrong)
		}
	}
	if s.invariant == "" {
		return
	}
	if wrong := query(t, db, s.invariant); len(wrong) > 0 {
		t.Errorf("a trigger did not run exactly once for %v", wrong)
	}
}

var commentLine = regexp.MustCompile(`(?m)^--.*`)

// checkRows compares the rows before and after the script. Comments quote values only to report a conflict.
func (r recovery) checkRows(t *testing.T, before, after ownedRows, collisions bool) {
	comments := strings.Join(commentLine.FindAllString(r.script, -1), "\n")
	labels := maps.Clone(before)
	maps.Copy(labels, r.to)
	for label := range labels {
		want, wanted := r.to[label]
		_, existed := before[label]
		reported := strings.Contains(comments, label) || wanted && strings.Contains(comments, want.v)
		switch {
		case !existed && want == r.from[label]: // deleted later, which an unknown state does not show
		case want == r.from[label]:
			if after[label] != before[label] {
				t.Errorf("unrelated row %s is %v, want %v", label, after[label], before[label])
			}
		case after[label] == want:
		case !collisions:
			t.Errorf("row %s is %v, want %v, because nothing collides", label, after[label], want)
		case !reported:
			t.Errorf("row %s is %v, want %v or a conflict", label, after[label], want)
		}
	}
}
