package dump

import (
	"bytes"
	"database/sql"
	"errors"
	"math"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	_ "github.com/mattn/go-sqlite3"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

func open(t *testing.T, path string) *sql.DB {
	t.Helper()
	db, err := sql.Open("sqlite3", path+"?_journal_mode=WAL&_synchronous=0")
	if err != nil {
		t.Fatal(err)
	}
	db.SetMaxOpenConns(1) // a dump's statements must share one connection
	t.Cleanup(func() { _ = db.Close() })
	return db
}

func mustExec(t *testing.T, db *sql.DB, text string, args ...any) {
	t.Helper()
	if _, err := db.Exec(text, args...); err != nil {
		t.Fatal(err)
	}
}

func queryOf(db *sql.DB) Query {
	return func(text string, row func([]any) error) error {
		rows, err := db.Query(text)
		if err != nil {
			return err
		}
		defer rows.Close()
		names, _ := rows.Columns()
		values, targets := make([]any, len(names)), make([]any, len(names))
		for i := range values {
			targets[i] = &values[i]
		}
		for rows.Next() {
			if err := rows.Scan(targets...); err != nil {
				return err
			}
			if err := row(values); err != nil {
				return err
			}
		}
		return rows.Err()
	}
}

// load runs a script in the sqlite3 shell on a new database, and returns that database.
func load(t *testing.T, script []byte) (*sql.DB, error) {
	t.Helper()
	testenv.Tool(t, "sqlite3")
	path := filepath.Join(t.TempDir(), "loaded.db")
	shell := exec.Command("sqlite3", "-bail", path)
	shell.Stdin = bytes.NewReader(script)
	out, err := shell.CombinedOutput()
	if err != nil {
		err = errors.New(string(out))
	}
	return open(t, path), err
}

// checkRoundTrip dumps source, loads the dump, and compares the results of the queries on both databases.
func checkRoundTrip(t *testing.T, source *sql.DB, queries ...string) *sql.DB {
	t.Helper()
	var script bytes.Buffer
	if err := Write(&script, queryOf(source)); err != nil {
		t.Fatal(err)
	}
	loaded, err := load(t, script.Bytes())
	if err != nil {
		t.Fatalf("%v\n%.4000s", err, &script)
	}
	for _, q := range queries {
		want, wantErr := (&dumper{query: queryOf(source)}).all(q)
		got, err := (&dumper{query: queryOf(loaded)}).all(q)
		if err != nil || wantErr != nil || len(got) != len(want) || len(want) == 0 {
			t.Fatalf("%s: %d rows, %v; want %d rows, %v", q, len(got), err, len(want), wantErr)
		}
		for i := range want {
			if !reflect.DeepEqual(got[i], want[i]) {
				t.Fatalf("%s: row %d is %#v, want %#v", q, i, got[i], want[i])
			}
		}
	}
	return loaded
}

func TestSchemas(t *testing.T) {
	db := open(t, filepath.Join(t.TempDir(), "source.db"))
	mustExec(t, db, `
		PRAGMA user_version = -7; PRAGMA application_id = 9;
		CREATE TABLE child(parent REFERENCES counted); INSERT INTO child(rowid, parent) VALUES(40, 1);
		CREATE TABLE counted(id INTEGER PRIMARY KEY AUTOINCREMENT, v);
		INSERT INTO counted VALUES(1, 'a'), (90, 'b'); DELETE FROM counted WHERE id = 90;
		CREATE TABLE derived(a, b AS (a * 2) STORED, c AS (a + 1), d); INSERT INTO derived VALUES(1, 2);
		CREATE TABLE keyed(a, b, PRIMARY KEY(b, a)) WITHOUT ROWID; INSERT INTO keyed VALUES(1, 2);
		CREATE TABLE descending(id INTEGER PRIMARY KEY DESC); INSERT INTO descending(rowid, id) VALUES(5, 6);
		CREATE TABLE "o'dd ""name;
			%s"("ROWID", [select] TEXT PRIMARY KEY); INSERT INTO "o'dd ""name;
			%s"(oid, rowid, "select") VALUES(33, 1, 'x');
		CREATE TABLE post(body); INSERT INTO post(rowid, body) VALUES(17, 'red apple');
		CREATE VIRTUAL TABLE search USING fts4(content=post, body); INSERT INTO search(search) VALUES('rebuild');
		CREATE VIRTUAL TABLE box USING rtree(id, x0, x1); INSERT INTO box VALUES(1, 2, 3);
		CREATE TRIGGER indexed AFTER INSERT ON post BEGIN INSERT INTO search(docid, body) VALUES(new.rowid, new.body); END;
		CREATE VIEW found AS SELECT body FROM search WHERE search MATCH 'apple';
		ANALYZE`)
	mustExec(t, db, "CREATE INDEX line ON post(body) -- it's a comment")
	mustExec(t, db, "CREATE INDEX block ON keyed(a) /* unclosed")
	loaded := checkRoundTrip(t, db, "PRAGMA user_version", "PRAGMA application_id", "PRAGMA integrity_check",
		"SELECT type, name, tbl_name, iif(type = 'index', '', sql) FROM sqlite_schema ORDER BY name",
		"SELECT rowid, * FROM child", "SELECT * FROM counted", "SELECT * FROM sqlite_sequence", "SELECT * FROM derived",
		"SELECT * FROM keyed", "SELECT rowid, * FROM descending", "SELECT oid, * FROM \"o'dd \"\"name;\n\t\t\t%s\"",
		"SELECT * FROM found", "SELECT * FROM box WHERE x0 < 5", "SELECT * FROM sqlite_stat1")
	mustExec(t, loaded, "INSERT INTO post VALUES('green apple')")
}

func TestSequenceWithoutTable(t *testing.T) {
	db := open(t, filepath.Join(t.TempDir(), "source.db"))
	mustExec(t, db, `CREATE TABLE gone(id INTEGER PRIMARY KEY AUTOINCREMENT); DROP TABLE gone;
		CREATE TABLE t(v DEFAULT 'autoincrement'); INSERT INTO t DEFAULT VALUES`)
	checkRoundTrip(t, db, "SELECT * FROM t")
}

func TestValues(t *testing.T) {
	db := open(t, filepath.Join(t.TempDir(), "source.db"))
	values := []any{nil, int64(math.MinInt64), int64(math.MaxInt64), 1.0, 0.1, 1e15, 1e19, math.Inf(1), math.Inf(-1),
		math.MaxFloat64, math.SmallestNonzeroFloat64, "", "it's", "caf\xe9", "a\x00b", "a\r\nb\r", "\\n\n", "\n.quit\nCOMMIT;\n",
		"😀", []byte{}, []byte{0, 255}}
	seed := testenv.Seed(t)
	random := rand.New(rand.NewPCG(seed, 0))
	for range 5000 {
		values = append(values, math.Float64frombits(random.Uint64()), float64(random.IntN(1e9))/1e6)
	}
	mustExec(t, db, "CREATE TABLE t(v); BEGIN")
	for _, v := range values {
		mustExec(t, db, "INSERT INTO t VALUES(?)", v)
	}
	mustExec(t, db, "COMMIT")
	checkRoundTrip(t, db, "SELECT typeof(v), v FROM t")
}

// A commit between the reads of two tables is not part of the dump.
func TestOneSnapshot(t *testing.T) {
	path := filepath.Join(t.TempDir(), "source.db")
	db, writer := open(t, path), open(t, path)
	mustExec(t, db, "CREATE TABLE a(v); CREATE TABLE b(v)")
	var script strings.Builder
	err := Write(&script, func(text string, row func([]any) error) error {
		if strings.Contains(text, `FROM main."b"`) {
			mustExec(t, writer, "INSERT INTO b VALUES('late')")
		}
		return queryOf(db)(text, row)
	})
	if err != nil || strings.Contains(script.String(), "late") || !strings.HasSuffix(script.String(), "\nCOMMIT;\n") {
		t.Errorf("%v\n%s", err, &script)
	}
}

func TestFailureLoadsNothing(t *testing.T) {
	db := open(t, filepath.Join(t.TempDir(), "source.db"))
	mustExec(t, db, "CREATE TABLE a(v); CREATE TABLE b(v)")
	var script bytes.Buffer
	err := Write(&script, func(text string, row func([]any) error) error {
		if strings.Contains(text, `FROM main."b"`) {
			return errors.New("disk\nCOMMIT;")
		}
		return queryOf(db)(text, row)
	})
	if err == nil || !strings.HasSuffix(script.String(), "incomplete: read table b: disk COMMIT;\n") {
		t.Fatalf("%v\n%s", err, &script)
	}
	loaded, err := load(t, script.Bytes())
	if err != nil {
		t.Fatal(err)
	}
	if rows, err := (&dumper{query: queryOf(loaded)}).all("SELECT name FROM sqlite_schema"); err != nil || len(rows) > 0 {
		t.Errorf("loaded %v, %v", rows, err)
	}
}
