package engine

import (
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/api/hrana"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestDropTable(t *testing.T) {
	const parent, child = "CREATE TABLE p(id INTEGER PRIMARY KEY, up REFERENCES p ON DELETE CASCADE)", "SELECT count(id) FROM c"
	setup := func(action string) *client {
		c := newClient(t)
		c.want("", parent, "CREATE TABLE c(k PRIMARY KEY, id REFERENCES p ON DELETE "+action+") WITHOUT ROWID",
			"INSERT INTO p VALUES(1, NULL), (2, 1)", "INSERT INTO c VALUES(1, 2)")
		return c
	}
	for _, action := range []string{"CASCADE", "SET NULL", "SET DEFAULT"} {
		c := setup(action)
		if c.fails("SQLITE_CONSTRAINT", "PRAGMA foreign_keys=OFF", "DROP TABLE p"); c.commits != 0 {
			t.Errorf("%s: the refused statement committed", action)
		}
		c.want("", "BEGIN", "PRAGMA foreign_keys = OFF", "DELETE FROM t") // The pragma has no effect in a transaction.
		c.fails("SQLITE_CONSTRAINT", "such as c", "DROP TABLE IF EXISTS main.P")
		c.want("0 2 1", "COMMIT", "SELECT count(*), (SELECT count(*) FROM p), ("+child+") FROM t")
		// Only DROP TABLE is restricted. An ordinary DELETE may change another table through a foreign key
		// action.
		c.want("0", "DELETE FROM p WHERE id = 2", child)
		c.want("", "INSERT INTO p VALUES(2, 1)", "DROP TABLE p")
		if c.commits != 1 {
			t.Errorf("%s: %d commits for dropping a table to which only its own rows refer", action, c.commits)
		}
		c.another().want("0", "SELECT count(*) FROM sqlite_schema WHERE name = 'p'")
	}
	for choice, left := range map[string]string{"ON": "0", "OFF": "1"} {
		c := setup("CASCADE")
		c.want("", "PRAGMA foreign_keys = "+choice)
		c.another().fails("SQLITE_CONSTRAINT", "foreign_keys", "DROP TABLE p")
		c.want(left, "DROP TABLE p", child)
	}
}

// lsnode refuses a DROP TABLE whose foreign key actions would change another table. If a table has a foreign
// key to itself and the actions change only its own rows, the drop is allowed.
func TestDropTableThatRefersToItself(t *testing.T) {
	c := newClient(t)
	c.want("", "CREATE TABLE p(id INTEGER PRIMARY KEY, up REFERENCES p ON DELETE SET NULL)",
		`CREATE TABLE "c""d"(id REFERENCES P ON DELETE CASCADE)`,
		"INSERT INTO p VALUES(1, NULL), (2, 1), (3, 1)", `INSERT INTO "c""d" VALUES(2), (NULL)`)
	c.fails("SQLITE_CONSTRAINT", "foreign_keys", "DROP TABLE p")
	c.want("", `DELETE FROM "c""d" WHERE id = 2`, "CREATE TRIGGER log AFTER UPDATE ON p BEGIN DELETE FROM t; END")
	c.fails("SQLITE_CONSTRAINT", "foreign_keys", "DROP TABLE p")
	c.want("1 2", "DROP TRIGGER log", "DROP TABLE p", `SELECT count(*), (SELECT count(*) FROM t) FROM "c""d"`)
}

// A rebuild that renames the old table first must not leave other tables referring to that table.
func TestRenameUnderLegacyAlterTable(t *testing.T) {
	const rename, parent = "ALTER TABLE main.P RENAME TO old", `SELECT "table" FROM pragma_foreign_key_list('c')`
	for choice, want := range map[string]string{"foreign_keys = OFF": "p", "foreign_keys = ON": "old", "legacy_alter_table = OFF": "old"} {
		c := newClient(t)
		c.want("", "CREATE TABLE p(id INTEGER PRIMARY KEY)", "CREATE TABLE c(id REFERENCES p, up REFERENCES missing)",
			"ALTER TABLE c DROP COLUMN up", "CREATE TABLE tree(id PRIMARY KEY, up REFERENCES tree)", "PRAGMA legacy_alter_table = ON")
		c.fails("SQLITE_CONSTRAINT", "--foreign-keys=off", rename)
		c.want("p", "ALTER TABLE p ADD v", "ALTER TABLE p RENAME v TO w", "ALTER TABLE tree RENAME TO forest", parent)
		c.want(want, "PRAGMA "+choice, rename, parent)
	}
}

func TestAlterTableReturnsNoColumns(t *testing.T) {
	c := newClient(t)
	c.want("", "CREATE TABLE u(v)", "INSERT INTO u VALUES(5)")
	for sql, want := range map[string]int{
		"ALTER TABLE u ALTER v SET NOT NULL":         0,
		"ALTER TABLE u ADD CHECK(v > 0)":             0,
		"ALTER TABLE u ADD w DEFAULT 1 CHECK(w > 0)": 0,
		"EXPLAIN ALTER TABLE u ADD x":                8,
	} {
		results, err := c.pipeline(hrana.Request{Type: "execute", Stmt: &hrana.Stmt{SQL: &sql}})
		testenv.Must(t, err)
		if results[0].Error != nil {
			t.Fatalf("%s: %v", sql, results[0].Error)
		}
		if cols := results[0].Response.Result.(*stmtResult).Cols; len(cols) != want {
			t.Errorf("%s returns the columns %v, want %d", sql, cols, want)
		}
	}
	c.fails("SQLITE_CONSTRAINT", "constraint failed", "ALTER TABLE u ADD CHECK(v > 9)")
}

func TestTextThatIsNotUTF8(t *testing.T) {
	c := newClient(t)
	c.fails("SQLITE_MISMATCH", "CAST(... AS BLOB)", "SELECT CAST(x'e9' AS TEXT)")
	c.fails("SQLITE_MISMATCH", "not valid UTF-8", "UPDATE t SET at = CAST(x'e9' AS TEXT) RETURNING at")
	c.want("soon", "SELECT at FROM t WHERE id = 1")
	c.want("E9 text", "SELECT hex('\xe9'), typeof('\xe9') AS t")
}

// A client has a read-only transaction open on a follower. Its next request contains COMMIT and then a write.
// The follower forwards that whole request to the primary.
//
// A request that also reads before the COMMIT cannot be forwarded, because only the follower has the
// transaction's snapshot. Such a request runs on the follower, where its write fails.
func TestWriteAfterReadOnly(t *testing.T) {
	c := newClient(t)
	c.task.Primary = false
	c.want("2", "BEGIN TRANSACTION READONLY", "SELECT count(*) FROM t")
	results, err := c.pipeline(executeAll("SELECT 1", "COMMIT", "DELETE FROM t").Requests...)
	if err != nil || results[1].Error != nil || results[2].Error == nil || !strings.Contains(results[2].Error.Message, "new request") {
		t.Errorf("after a read: %+v, %v", results, err)
	}
	c.want("2", "BEGIN READONLY", "SELECT count(*) FROM t")
	requests := executeAll("COMMIT", "DELETE FROM t").Requests
	if _, err := c.pipeline(requests...); err != errNeedsPrimary {
		t.Fatalf("on the follower: %v", err)
	}
	c.server, c.task.Primary = newServer(t), true
	if results, err := c.pipeline(requests...); err != nil || results[0].Error != nil || c.commits != 1 {
		t.Errorf("on the primary: %+v, %v, %d commits", results, err, c.commits)
	}
}

func TestFeatures(t *testing.T) {
	for option, tt := range map[string]struct {
		want       string
		statements []string
	}{
		"ENABLE_FTS5": {"[red] 1 2", []string{
			"CREATE VIRTUAL TABLE f USING fts5(name)", "CREATE VIRTUAL TABLE words USING fts5vocab(f, row)",
			"CREATE TRIGGER i AFTER INSERT ON t BEGIN INSERT INTO f VALUES(new.name); END", "INSERT INTO t(name) VALUES('red'), ('blue')",
			"CREATE VIEW v AS SELECT highlight(f, 0, '[', ']'), bm25(f) <= 0, (SELECT count(*) FROM words) FROM f WHERE f MATCH 'red'", "SELECT * FROM v"}},
		"ENABLE_FTS3": {"red", []string{
			"CREATE VIRTUAL TABLE f USING fts4(name)", "CREATE VIRTUAL TABLE words USING fts4aux(f)", "INSERT INTO f VALUES('red')", "SELECT DISTINCT term FROM words"}},
		"ENABLE_RTREE":          {"1", []string{"CREATE VIRTUAL TABLE r USING rtree(id, a, b)", "INSERT INTO r VALUES(1, 2, 3)", "SELECT id FROM r WHERE a < 5"}},
		"ENABLE_DBSTAT_VTAB":    {"1", []string{"SELECT count(*) FROM dbstat WHERE name = 't'"}},
		"ENABLE_MATH_FUNCTIONS": {"3", []string{"SELECT sqrt(9)"}},
		"THREADSAFE": {"R163 A226 T522 P236 ?000 ?000 O600", []string{
			"SELECT soundex('Robert'), soundex('Ashcraft'), soundex(' tymczak'), soundex('Pfister'), soundex(''), soundex(NULL), soundex('O''Hara')"}},
	} {
		t.Run(option, func(t *testing.T) {
			if !compiledWith(option) {
				testenv.Missing(t, testenv.Tools, "needs -tags %s", buildTags)
			}
			newClient(t).want(tt.want, tt.statements...)
		})
	}
}

func TestBuildHint(t *testing.T) {
	for message, want := range map[string]bool{
		"no such module: fts5": true, "no such function: SQRT": true, "no such table: dbstat": true, "unknown function: ln()": true,
		"no such function: sqrt2": false, "no such module: csv": false,
	} {
		if got := buildHint(message, func(string) bool { return false }); strings.Contains(got, buildTags) != want {
			t.Errorf("%s, without the tags: %q", message, got)
		}
		if got := buildHint(message, func(string) bool { return true }); got != "" {
			t.Errorf("%s, with the tags: %q", message, got)
		}
	}
}

// A script may end with white space, a comment or semicolons.
func TestScriptEndings(t *testing.T) {
	c := newClient(t)
	for _, end := range []string{"", ";;", "; -- x", "; /* x", ";\n\v ", "; \ufeff", " -- x"} {
		for _, last := range []string{"COMMIT", "COMMIT; SELECT 1"} {
			script := "BEGIN; SELECT 1; " + last + end
			if results, err := c.pipeline(hrana.Request{Type: "sequence", SQL: &script}); err != nil || results[0].Error != nil {
				t.Errorf("%q: %+v, %v", script, results[0].Error, err)
			}
		}
	}
}
