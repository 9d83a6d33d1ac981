package sqlparity

import (
	"database/sql"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// interleavedDatabase is the database of the tests with several clients.
const interleavedDatabase = "interleaved"

// twin is a Hrana stream and a private SQLite connection that run the same statements, each on its own database.
type twin struct {
	t         *testing.T
	reference *sql.DB
	private   *sql.Conn
	baton     string
	history   []string // the statements so far, for a failure's message
}

// openReference returns a new database in which every connection is a new one.
func openReference(t *testing.T) *sql.DB {
	db, err := sql.Open("sqlite3", filepath.Join(t.TempDir(), "reference.db")+"?_journal_mode=WAL&_sync=OFF&_foreign_keys=on")
	testenv.Must(t, err)
	db.SetMaxIdleConns(0)
	t.Cleanup(func() { db.Close() })
	return db
}

func newTwin(t *testing.T, reference *sql.DB) *twin {
	private, err := reference.Conn(t.Context())
	testenv.Must(t, err)
	t.Cleanup(func() { private.Close() })
	return &twin{t: t, reference: reference, private: private}
}

// reconnect closes both connections and returns their replacement.
func (w *twin) reconnect(via client) *twin {
	via.closeStream(w.baton)
	testenv.Must(w.t, w.private.Close())
	return newTwin(w.t, w.reference)
}

// run runs a statement on both connections, in its own request to the given node, and compares the outcomes.
func (w *twin) run(via client, s statement) {
	w.t.Helper()
	var got outcome
	if r, e := via.execute(&w.baton, s); e != nil {
		got.failure = e.Message
	} else {
		got.results = []result{r}
	}
	if difference := compare(unit{s}, got, w.runPrivately(s), false); difference != "" {
		w.t.Fatalf("%s on %s, with baton %s: %s; earlier statements:\n%s", s.inline(), via.node.Name, w.baton, difference,
			strings.Join(w.history, "\n"))
	}
	w.history = append(w.history, fmt.Sprintf("%s on %s, with baton %s", s.inline(), via.node.Name, w.baton))
}

func (w *twin) runPrivately(s statement) outcome {
	rows, err := w.private.QueryContext(w.t.Context(), s.sql, s.args...)
	if err != nil {
		return outcome{failure: err.Error()}
	}
	defer rows.Close()
	columns, err := rows.Columns()
	testenv.Must(w.t, err)
	var r result
	for rows.Next() {
		row, targets := make([]any, len(columns)), make([]any, len(columns))
		for i := range row {
			targets[i] = &row[i]
		}
		testenv.Must(w.t, rows.Scan(targets...))
		r.rows = append(r.rows, row)
	}
	if err := rows.Err(); err != nil {
		return outcome{failure: err.Error()}
	}
	return outcome{results: []result{r}}
}

// sharedSchema has triggers that record a connection's counters at every point where SQLite sets or restores them.
var sharedSchema = []string{
	"CREATE TABLE ~visit(page, n CHECK(n IS NOT 7), before DEFAULT (changes()))",
	"CREATE TABLE ~tally(page PRIMARY KEY, n)",
	"CREATE TABLE ~seen(changed, total, last)",
	"CREATE TABLE ~plain(page, n)",
	"CREATE VIRTUAL TABLE ~search USING fts5(page)",
	`CREATE TRIGGER ~counted AFTER INSERT ON ~plain BEGIN
		UPDATE ~tally SET n = n + 1 WHERE page = new.page;
		INSERT INTO ~tally SELECT new.page, 1 WHERE changes() = 0;
	END`,
	`CREATE TRIGGER ~watched BEFORE UPDATE ON ~visit BEGIN
		INSERT INTO ~search VALUES(old.page);
		INSERT INTO ~seen VALUES(changes(), total_changes(), last_insert_rowid());
	END`,
	"CREATE TRIGGER ~nested AFTER DELETE ON ~plain BEGIN INSERT INTO ~seen VALUES(changes(), total_changes(), last_insert_rowid()); END",
}

// sharedWrite returns a random statement that needs the turn to write. Some change the temp database, where they
// hide a table of the main database.
func (g generator) sharedWrite() statement {
	switch g.IntN(12) {
	case 0, 1, 2:
		return g.stmt("INSERT INTO ~plain VALUES(?, 0), (?, 1)", g.id(), g.id())
	case 3, 4:
		return g.stmt("INSERT"+pick(g, "", " OR FAIL")+" INTO ~visit(page, n) VALUES(?, 0), (?, ?) RETURNING before", g.id(), g.id(), g.id())
	case 5:
		return g.stmt("UPDATE ~visit SET n = n + 1 WHERE page = ?", g.id())
	case 6, 7:
		return g.stmt("DELETE FROM "+pick(g, "~plain", "~plain", "~tally", "~visit")+" WHERE page >= ?", g.id())
	case 8:
		return g.stmt("INSERT INTO ~seen VALUES(changes(), total_changes(), last_insert_rowid())")
	}
	return g.stmt(pick(g, "CREATE TEMP TABLE ~plain(page, n)", "DROP TABLE temp.~plain", "CREATE INDEX temp.by_page ON ~plain(page)",
		"CREATE TEMP VIEW latest AS SELECT max(page) FROM ~visit", "DROP VIEW latest", "PRAGMA temp.user_version = 5",
		"PRAGMA temp.application_id = 6", "PRAGMA temp.user_version = 0", "DROP TRIGGER mine",
		"CREATE TEMP TRIGGER mine AFTER INSERT ON main.~visit BEGIN INSERT INTO ~plain VALUES(new.page, changes()); END"))
}

// sharedRead returns a random statement that reads the database or the connection's state, or changes a setting.
func (g generator) sharedRead() statement {
	setting := "PRAGMA " + pick(g, "recursive_triggers", "ignore_check_constraints", "reverse_unordered_selects", "analysis_limit",
		"case_sensitive_like", "foreign_keys", "legacy_alter_table")
	// Unlike SQLite, lsnode can open the temp database for a write that calls changes().
	const databases = "SELECT name FROM pragma_database_list WHERE name != 'temp'"
	return g.stmt(pick(g, "SELECT changes(), total_changes(), last_insert_rowid()", "SELECT * FROM ~tally ORDER BY page",
		"SELECT * FROM ~plain", "SELECT * FROM ~seen ORDER BY rowid DESC LIMIT 9", "SELECT * FROM latest", "SELECT 'a' LIKE 'A'",
		"SELECT count(*) FROM ~search('1 OR 2')", "SELECT name FROM temp.sqlite_schema ORDER BY name", "PRAGMA temp.user_version",
		"PRAGMA temp.application_id", databases, setting, setting+pick(g, " = 0", " = 1", " = none")))
}

// checkInterleaved lets several clients take turns with one statement each. They share the nodes' pooled
// connections, and each must get the results of a private connection.
//
// Writes go through the follower, so that every later read on either node must see them.
func checkInterleaved(primary, follower client, seed uint64) {
	t := follower.t
	g := generator{rand.New(rand.NewPCG(seed, 1)), fmt.Sprintf("s%x_", seed)}
	reference := openReference(t)
	twins := make([]*twin, 4)
	for i := range twins {
		twins[i] = newTwin(t, reference)
	}
	// After a failure, an open transaction would block the next seeds.
	defer func() {
		for _, w := range twins {
			follower.closeStream(w.baton)
		}
	}()
	for _, sql := range sharedSchema {
		twins[0].run(follower, g.stmt(sql))
	}
	writer := -1 // the client that has an open transaction
	for range 500 {
		i, action := g.IntN(len(twins)), g.IntN(20)
		switch w := twins[i]; {
		case action < 8 || writer >= 0 && writer != i:
			w.run(pick(g, primary, follower), g.sharedRead())
		case action < 15:
			w.run(follower, g.sharedWrite())
		case writer == i:
			w.run(follower, g.stmt(pick(g, "COMMIT", "COMMIT", "ROLLBACK")))
			writer = -1
		case action < 17:
			w.run(follower, g.stmt("BEGIN IMMEDIATE"))
			writer = i
		case action < 19:
			twins[i] = w.reconnect(follower)
		}
	}
	for i, w := range twins {
		twins[i] = w.reconnect(follower)
	}
	for _, table := range []string{"~visit", "~tally", "~seen", "~plain", "~search"} {
		twins[0].run(follower, g.stmt("SELECT * FROM "+table+" ORDER BY rowid"))
	}
}

// checkRebuild runs a script that rebuilds a table by renaming it first. With lsnode's default of foreign keys on,
// the script must stop before it changes the schema. With the setting that the error recommends, it must have the
// same effect as in the sqlite3 shell.
func checkRebuild(c client) {
	var setup, rebuild unit
	for _, sql := range []string{"CREATE TABLE rebuilt(id PRIMARY KEY)", "CREATE TABLE referring(id REFERENCES rebuilt)"} {
		setup = append(setup, statement{sql: sql})
	}
	for _, sql := range []string{
		"PRAGMA legacy_alter_table = ON", "ALTER TABLE rebuilt RENAME TO old", "CREATE TABLE rebuilt(id PRIMARY KEY, v)",
		"INSERT INTO rebuilt SELECT id, NULL FROM old", "DROP TABLE old", `SELECT "table" FROM pragma_foreign_key_list('referring')`,
	} {
		rebuild = append(rebuild, statement{sql: sql})
	}
	c.file(setup)
	for _, u := range []unit{rebuild, {{sql: "INSERT INTO referring VALUES(1)"}}} {
		if got := c.file(u); !strings.Contains(got.failure, "--foreign-keys=off") {
			c.t.Errorf("%s: got %+v", u.text(), got)
		}
	}
	rebuild = append(unit{{sql: "PRAGMA foreign_keys = OFF"}}, rebuild...)
	want := runShell(c.t, filepath.Join(c.t.TempDir(), "reference.db"), setup.text(), rebuild)
	if difference := compare(rebuild, c.file(rebuild), want, false); difference != "" {
		c.t.Error(difference)
	}
}
