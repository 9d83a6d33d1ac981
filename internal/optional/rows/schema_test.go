package rows

import (
	"strings"
	"testing"
)

func TestShadowTableNames(t *testing.T) {
	for _, tt := range []struct{ module, shadow, ordinary string }{
		{"fts5(a)", "data idx content docsize config", "history stat"},
		{"FTS5(a, content='search_content', columnsize=0)", "data idx config", "content docsize"},
		{"fts5(a UNINDEXED, content='', contentless_unindexed=1)", "content", ""},
		{"fts5(a, content='')", "data", "content"},
		{"fts4(a, content=, matchinfo=fts3)", "segments segdir stat", "content docsize"},
		{"fts3(a)", "content segments segdir", "docsize"},
		{`/* using fts5 */ "rtree"(id, a, b)`, "node parent rowid", "data nodes"},
		{"vec0(v float[4])", "chunks rowids vector_chunks00", "history"},
		{"fts5vocab(notes, 'row')", "", "history data"},
		{"unknown", "", "history data"},
	} {
		s := &schema{objects: map[int64]object{
			1: {kind: "table", name: "Search", sql: "CREATE VIRTUAL TABLE Search USING " + tt.module}}}
		for want, suffixes := range map[bool]string{true: tt.shadow, false: tt.ordinary} {
			for _, suffix := range strings.Fields(suffixes) {
				if s.isShadowTable("search_"+suffix) != want {
					t.Errorf("%s: search_%s is a shadow table: %t", tt.module, suffix, !want)
				}
			}
		}
	}
}

// TestShadowTableReplacesTable checks that an ordinary table is reported as dropped when a virtual table's
// shadow table takes over its name.
func TestShadowTableReplacesTable(t *testing.T) {
	w := newFixture(t, 4096)
	w.ops("CREATE TABLE s_content(docid INTEGER PRIMARY KEY, a); CREATE VIRTUAL TABLE s USING fts4(a, content=s_content)")
	w.must("DROP TABLE s; DROP TABLE IF EXISTS s_content; CREATE VIRTUAL TABLE s USING fts4(a)")
	events, err := w.step()
	if err != nil {
		t.Fatal(err)
	}
	var visible []string
	for _, e := range events {
		if !e.Table.Internal {
			visible = append(visible, string(e.Op)+" "+e.Table.Name)
		}
	}
	if got := strings.Join(visible, ", "); got != "table dropped s_content" {
		t.Errorf("got %q", got)
	}
}

// TestKeyMoves rebuilds a table under the same name. If its primary key changes, the table must be reported as
// dropped and created. If its columns are only reordered, it must be reported as altered.
func TestKeyMoves(t *testing.T) {
	const recreated, altered = "table dropped t, table created t, c t []>", "table altered t"
	for _, tt := range []struct{ before, after, want string }{
		{"a INTEGER PRIMARY KEY, b INTEGER", "a INTEGER, b INTEGER PRIMARY KEY", recreated},
		{"a INTEGER PRIMARY KEY, b INTEGER", "a, b", recreated},
		{"a, b", "a, b INTEGER PRIMARY KEY", recreated},
		{"a INT PRIMARY KEY, b", "a INTEGER PRIMARY KEY, b", recreated},
		{"a INT PRIMARY KEY, b", "a, b INT PRIMARY KEY", recreated},
		{"a INTEGER PRIMARY KEY, b", "b, a INTEGER PRIMARY KEY", altered},
	} {
		w := newFixture(t, 4096)
		w.ops("CREATE TABLE t(" + tt.before + "); INSERT INTO t VALUES(1, 2), (2, 1)")
		got := w.ops("CREATE TABLE n(" + tt.after + "); INSERT INTO n(a, b) SELECT a, b FROM t; DROP TABLE t; " +
			"ALTER TABLE n RENAME TO t")
		if !strings.HasPrefix(got, tt.want) || strings.Contains(got, "u t") {
			t.Errorf("(%s) to (%s): %s", tt.before, tt.after, got)
		}
	}
}
