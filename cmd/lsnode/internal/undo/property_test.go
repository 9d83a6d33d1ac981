package undo

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// generator creates a random schema and statements. Every row belongs to one of two groups, and refers only to rows of
// its group. So statements about different groups are independent.
type generator struct {
	*rand.Rand
	parents []int
	tables  []string
	next    int
}

func (g *generator) pick(choices ...string) string { return choices[g.IntN(len(choices))] }

func (g *generator) value() string {
	return g.pick("NULL", "''", "x''", "x'00ff'", "'it''s' || char(10) || 'ü'", "'007'", "1.0", fmt.Sprint(g.Int64()),
		fmt.Sprintf("%d.0/%d", g.IntN(1e6), 1+g.IntN(1e4)), "printf('%.3000c', 'x')")
}

func (g *generator) schema() string {
	script := "PRAGMA page_size=" + g.pick("512", "4096") + "; PRAGMA encoding=" + g.pick("'UTF-8'", "'UTF-8'", "'UTF-16le'") +
		"; PRAGMA auto_vacuum=" + g.pick("0", "1") + ";"
	for i := range 1 + g.IntN(4) {
		g.tables = append(g.tables, fmt.Sprint("t", i))
		g.parents = append(g.parents, g.IntN(i+1))
		script += fmt.Sprintf("CREATE TABLE t%d(id %s, grp, ref REFERENCES t%d(id) ON DELETE %s, u UNIQUE, v %s, w %s%s, %s)%s;",
			i, g.pick("INTEGER", "INT", "TEXT"), g.parents[i], g.pick("CASCADE", "SET NULL"), g.pick("", "TEXT COLLATE NOCASE", "REAL"),
			g.pick("BLOB", "NUMERIC"), g.pick("", ", x AS (typeof(v))", ", x AS (typeof(w)) STORED"),
			g.pick("PRIMARY KEY(id)", "PRIMARY KEY(id)", "PRIMARY KEY(grp, id), UNIQUE(id)"), g.pick("", "", " WITHOUT ROWID"))
	}
	for range 60 {
		script += g.insert(g.IntN(2), false) + ";"
	}
	return script
}

func (g *generator) insert(group int, collide bool) string {
	g.next++
	unique := g.next
	if collide {
		unique = g.IntN(g.next)
	}
	i := g.IntN(len(g.tables))
	return fmt.Sprintf("INSERT OR IGNORE INTO %s(id, grp, ref, u, v, w) VALUES(%d, %d, "+
		"(SELECT id FROM %s WHERE grp = %[3]d ORDER BY id * %[5]d %% 101, id), %d, %s, %s)",
		g.tables[i], g.next, group, g.tables[g.parents[i]], g.IntN(101), unique, g.value(), g.value())
}

func (g *generator) write(group int, collide bool) string {
	where := fmt.Sprintf(" WHERE grp = %d AND id %% 3 = %d", group, g.IntN(3))
	return g.pick("DELETE FROM "+g.pick(g.tables...)+where, g.insert(group, collide),
		"UPDATE "+g.pick(g.tables...)+" SET "+g.pick("v", "w")+" = "+g.value()+where)
}

func (g *generator) migration() string {
	g.next++
	i := g.IntN(len(g.tables))
	table := g.tables[i]
	if g.IntN(3) == 0 {
		g.tables[i] += "r"
		return "ALTER TABLE " + table + " RENAME TO " + g.tables[i]
	}
	return g.pick("VACUUM", fmt.Sprintf("ALTER TABLE %s ADD c%d DEFAULT 5", table, g.next), fmt.Sprintf("CREATE INDEX i%d ON %s(v)", g.next, table))
}

// forRandomMistakes runs check after a random mistake in group 0. The scripts lead to the state before the mistake.
func forRandomMistakes(t *testing.T, check func(h *history, g *generator, o Options, scripts []string)) {
	testenv.Extended(t, "builds many archives")
	t.Parallel()
	seed := testenv.Seed(t)
	for round := range testenv.ByTier[uint64](10, 50, 500) {
		t.Run(fmt.Sprint(round), func(t *testing.T) {
			g := &generator{Rand: rand.New(rand.NewPCG(seed, round))}
			scripts := []string{g.schema(), g.write(0, false)}
			h := newHistory(t, scripts[0])
			h.commit(scripts[1])
			mistake := g.write(0, false)
			for range g.IntN(5) {
				mistake += g.pick("; ", " | ") + g.write(0, false)
			}
			t.Log("mistake:", mistake)
			check(h, g, h.mistake(mistake, Options{Tables: slices.Clone(g.tables), Updates: true, Inserts: true}), scripts)
		})
	}
}

func TestUndoneDatabaseEqualsOneWithoutTheMistake(t *testing.T) {
	forRandomMistakes(t, func(h *history, g *generator, o Options, scripts []string) {
		for range 3 {
			later := g.write(1, false) + ";" + g.write(1, false) + " | " + g.migration()
			h.commit(later)
			scripts = append(scripts, later)
		}
		script, err := h.undo(o)
		if err != nil && !strings.HasPrefix(err.Error(), "nothing to undo") {
			h.t.Fatalf("%v, although the later writes are independent:\n%s", err, script)
		}
		h.apply(script)
		if got, want := dump(h.t, h.DB), dump(h.t, reference(h.t, scripts...)); !slices.Equal(got, want) {
			h.t.Errorf("the database lacks %.200q, and should not have %.200q:\n%s", without(want, got), without(got, want), script)
		}
		h.checkSecondUndo(o)
	})
}

// cell names one value of a row. The column "id" stands for the row's existence.
type cell struct{ table, id, column string }

func (g *generator) cells(h *history) map[cell]string {
	all := map[cell]string{}
	for _, table := range g.tables {
		for _, column := range []string{"id", "ref", "u", "v", "w"} {
			for _, row := range query(h.t, h.DB, "SELECT id, "+column+" FROM "+table) {
				id, value, _ := strings.Cut(row[1:], ", ")
				all[cell{table, id, column}] = value
			}
		}
	}
	return all
}

func TestDependentWritesSurviveAndEachDifferenceIsReported(t *testing.T) {
	forRandomMistakes(t, func(h *history, g *generator, o Options, scripts []string) {
		before := g.cells(newHistory(h.t, strings.Join(scripts, ";")))
		after := g.cells(h)
		for range 6 {
			h.commit(g.write(0, true))
		}
		now := g.cells(h)
		script, err := h.undo(o)
		if script == "" {
			h.t.Fatal(err)
		}
		h.apply(script)
		undone := g.cells(h)
		for _, state := range []map[cell]string{before, now, undone} {
			for c := range state {
				if (now[c] != after[c] || before[c] == after[c]) && undone[c] != now[c] {
					h.t.Fatalf("%v = %.50s, want the later value %.50s:\n%s", c, undone[c], now[c], script)
				}
				if before[c] == after[c] || undone[c] == before[c] {
					continue
				}
				if err == nil || !regexp.MustCompile(`CONFLICT in "`+c.table+`".*\n.*VALUES \(`+c.id+`,`).MatchString(script) {
					h.t.Fatalf("%v = %.50s, want %.50s or a conflict:\n%s", c, undone[c], before[c], script)
				}
			}
		}
		if orphans := query(h.t, h.DB, "PRAGMA foreign_key_check"); len(orphans) > 0 {
			h.t.Errorf("the undo left orphans: %v\n%s", orphans, script)
		}
	})
}
