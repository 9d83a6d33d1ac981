package extension

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/optional/sql/engine"
)

// execConn opens a new database, served by a node if replicated is set, and runs setup on the connection.
func execConn(t *testing.T, replicated bool, setup string) simpleConn {
	t.Helper()
	path := filepath.Join(t.TempDir(), "app.db")
	if replicated {
		startServer(t, &sqlNode{server: engine.NewServer(), path: path}, path)
	}
	db := simpleConn{connect(t, path)}
	if _, err := db.Exec("PRAGMA journal_mode = WAL;" + setup); err != nil {
		t.Fatal(err)
	}
	return db
}

// lsnode_exec honors the calling connection's pragma settings: a statement has the same effect as if the
// connection ran it directly. This holds whether or not a node replicates the database.
func TestExecUsesCallersSettings(t *testing.T) {
	const schema = `CREATE TABLE parent(id INTEGER PRIMARY KEY); INSERT INTO parent VALUES(1);
		CREATE TABLE child(id REFERENCES parent ON DELETE CASCADE, name CHECK(name <> '')); INSERT INTO child VALUES(1, 'a');
		CREATE TABLE log(id); CREATE TRIGGER deleted AFTER DELETE ON parent BEGIN INSERT INTO log VALUES(old.id); END;
		CREATE VIEW v AS SELECT * FROM child;`
	for _, tt := range []struct{ pragma, statement, check string }{
		{"foreign_keys", "INSERT OR REPLACE INTO parent VALUES(1)", "SELECT count(*) FROM child"},
		{"foreign_keys", "DROP TABLE parent", "SELECT count(*) FROM child"},
		{"recursive_triggers", "INSERT OR REPLACE INTO parent VALUES(1)", "SELECT count(*) FROM log"},
		{"case_sensitive_like", "DELETE FROM child WHERE name LIKE 'A'", "SELECT count(*) FROM child"},
		{"ignore_check_constraints", "INSERT OR IGNORE INTO child VALUES(1, '')", "SELECT count(*) FROM child"},
		{"legacy_alter_table", "ALTER TABLE child RENAME TO kid", "SELECT sql FROM sqlite_schema WHERE name = 'v'"},
	} {
		t.Run(tt.pragma, func(t *testing.T) {
			effect := func(value string, replicated bool, sql string, args ...any) (got string) {
				db := execConn(t, replicated, schema+"PRAGMA "+tt.pragma+"="+value)
				if _, err := db.Exec(sql, args...); err != nil {
					t.Fatal(err)
				}
				if err := db.QueryRow(tt.check).Scan(&got); err != nil {
					t.Fatal(err)
				}
				return got
			}
			want := map[string]string{"ON": effect("ON", false, tt.statement), "OFF": effect("OFF", false, tt.statement)}
			if want["ON"] == want["OFF"] {
				t.Fatal("the setting does not affect the test's statement")
			}
			for value, want := range want {
				for _, replicated := range []bool{false, true} {
					if got := effect(value, replicated, "SELECT lsnode_exec(?)", tt.statement); got != want {
						t.Errorf("%s, replicated %v: got %q, want %q", value, replicated, got, want)
					}
				}
			}
		})
	}
}

func TestExecRejectsInvalidUTF8(t *testing.T) {
	db := execConn(t, true, "CREATE TABLE t(v)")
	for _, sql := range []string{
		"SELECT lsnode_exec('INSERT INTO t VALUES(?)', CAST(x'636166e9' AS TEXT))",
		"SELECT lsnode_exec('INSERT INTO t VALUES(''' || CAST(x'e9' AS TEXT) || ''')')",
	} {
		if _, err := db.Exec(sql); codeOf(err) != 1 || !strings.Contains(err.Error(), "not valid UTF-8") {
			t.Errorf("%s: %v", sql, err)
		}
	}
	// The error message for invalid UTF-8 recommends a workaround: pass the text as a blob and cast it to TEXT.
	// Check that the workaround stores the bytes unchanged.
	if _, err := db.Exec("SELECT lsnode_exec('INSERT INTO t VALUES(CAST(? AS TEXT))', x'e9')"); err != nil {
		t.Fatal(err)
	}
	var got string
	if err := db.QueryRow("SELECT group_concat(typeof(v) || hex(v)) FROM t").Scan(&got); err != nil || got != "textE9" {
		t.Errorf("stored %q, %v", got, err)
	}
}

// The SQLite extension lsnode.so sends its connection's pragma settings in a comment before the SQL.
// cutSettings must also work with other versions of the extension. An older version sends no settings. A newer
// version may send unknown settings, which are dropped.
func TestCutSettings(t *testing.T) {
	for text, want := range map[string][]string{
		"SELECT 1 /* c */": {"SELECT 1 /* c */"},
		"/*lsnode:":        {"/*lsnode:"},
		"/*lsnode:PRAGMA foreign_keys=OFF;PRAGMA future=ON;*/SELECT 1 /* c */": {"PRAGMA foreign_keys=OFF", "SELECT 1 /* c */"},
	} {
		pragmas, sql := cutSettings(text)
		if got := append(pragmas, sql); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}
