package sqlitedb_test

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// TestRowless checks that bookkeeping rows do not count as application data. Examples are migration records and
// the internal rows of an empty FTS5 or R*Tree index.
func TestRowless(t *testing.T) {
	t.Parallel()
	testenv.Tool(t, "sqlite3")
	// Only the shell has the collations uint and decimal.
	const collated = "CREATE TABLE a(k TEXT PRIMARY KEY COLLATE uint) WITHOUT ROWID; " +
		"CREATE TABLE b(k TEXT PRIMARY KEY COLLATE decimal) WITHOUT ROWID; CREATE TABLE c(k TEXT UNIQUE COLLATE uint); "
	for _, tt := range []struct {
		sql  string
		want bool
	}{
		{"CREATE TABLE t(a); CREATE TABLE schema_migrations(v); INSERT INTO schema_migrations VALUES(1)", true},
		{"CREATE TABLE t(a); INSERT INTO t VALUES(1)", false},
		{"CREATE TABLE t(a); CREATE VIRTUAL TABLE f USING fts5(a)", true},
		{"CREATE VIRTUAL TABLE f USING fts5(a); INSERT INTO f VALUES('word')", false},
		{"CREATE VIRTUAL TABLE r USING rtree(id, x0, x1)", true},
		{"CREATE VIRTUAL TABLE r USING rtree(id, x0, x1); INSERT INTO r VALUES(1, 2, 3)", false},
		{collated, true},
		{collated + "INSERT INTO a VALUES('1')", false},
		{collated + "INSERT INTO b VALUES('1')", false},
		{collated + "INSERT INTO c VALUES('1')", false},
	} {
		path := filepath.Join(t.TempDir(), "app.db")
		if out, err := exec.Command("sqlite3", path, tt.sql).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", tt.sql, err, out)
		}
		if got := sqlitedb.Rowless(path); got != tt.want {
			t.Errorf("%s: %v", tt.sql, got)
		}
	}
}
