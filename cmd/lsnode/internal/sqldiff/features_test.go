package sqldiff

import (
	"strings"
	"testing"
)

// The generated SQL reapplies quarantined commits in a database that uses FTS5 and math functions.
func TestSearchAndMathFunctions(t *testing.T) {
	t.Parallel()
	now, sql, report := threeWayDiff(t, `
		CREATE TABLE t(id INTEGER PRIMARY KEY, v, n CHECK(ln(n) >= 0), root AS (sqrt(n)) STORED, square AS (pow(n, 2)));
		CREATE INDEX by_size ON t(floor(log(n)));
		CREATE VIRTUAL TABLE f USING fts5(v);
		CREATE TRIGGER a AFTER INSERT ON t BEGIN INSERT INTO f(rowid, v) VALUES(new.id, new.v); END;
		INSERT INTO t VALUES(1, 'old words', 1)`,
		`INSERT INTO t VALUES(2, 'lost words', 4); UPDATE t SET n = 16 WHERE id = 1;
		CREATE INDEX lost ON t(exp(n)); CREATE VIRTUAL TABLE g USING fts5(v)`,
		"INSERT INTO t VALUES(3, 'later words', 9)")
	for _, table := range report.Tables {
		if table.Name != "t" || table.Err != nil || table.Conflicts > 0 {
			t.Errorf("table %+v", table)
		}
	}
	sqlite(t, now, sql)
	const query = `SELECT group_concat(root, ' '), (SELECT count(*) FROM sqlite_schema WHERE name IN ('lost', 'g'))
		FROM (SELECT root FROM t WHERE id IN (SELECT rowid FROM f('words')) ORDER BY id)`
	if got, want := sqlite(t, now, query), "4.0 2.0 3.0|2"; got != want {
		t.Errorf("%q, want %q, after\n%s", got, want, sql)
	}
}

// If a failover discarded the creation of an FTS5 table, Compare generates SQL that creates the table again.
// That must work even if the table uses a custom tokenizer that only the application has.
func TestApplicationTokenizer(t *testing.T) {
	t.Parallel()
	const create = "CREATE VIRTUAL TABLE f USING fts5(v, tokenize=own)"
	_, sql, _ := threeWayDiff(t, "CREATE TABLE t(v)",
		"PRAGMA writable_schema=ON; INSERT INTO sqlite_master VALUES('table', 'f', 'f', 0, '"+create+"')", "")
	if !strings.Contains(sql, "\n"+create+";\n") {
		t.Errorf("the table is not created by\n%s", sql)
	}
}
