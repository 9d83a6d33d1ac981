package sqldiff

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/optional/sql/sqlscript"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// threeWayDiff builds two databases from the same initial SQL, applies different changes to each, and compares
// them. It returns the second database's path, the generated SQL and the report.
func threeWayDiff(t *testing.T, before, lost, later string) (now, sql string, report Report) {
	t.Helper()
	kept, now := pair(t, before, lost, later)
	branch := filepath.Join(t.TempDir(), "branch.db")
	sqlite(t, branch, before)
	return now, *compareFrom(t, branch, kept, now, &report), report
}

func compareFrom(t *testing.T, branch, kept, now string, report *Report) *string {
	t.Helper()
	var out bytes.Buffer
	w := sqlscript.NewWriter(&out)
	var err error
	*report, err = Compare(t.Context(), kept, now, w, Options{Branch: func(_, path string) (bool, error) {
		if branch == "" {
			return false, nil
		}
		return true, os.Link(branch, path)
	}})
	if err == nil {
		err = w.Flush()
	}
	if err != nil {
		t.Fatal(err)
	}
	sql := out.String()
	return &sql
}

// The generated recovery SQL must restore changes lost in a failover, without undoing any later commit.
func TestLostComesBack(t *testing.T) {
	t.Parallel()
	testenv.Tool(t, "python3")
	for _, tt := range []struct{ name, before, lost, later, query, want string }{
		{"later rows stay", "CREATE TABLE t(id PRIMARY KEY, v); INSERT INTO t VALUES(1,'a'),(2,'b'),(3,'c')",
			"UPDATE t SET v='lost' WHERE id=1; DELETE FROM t WHERE id=2; INSERT INTO t VALUES(4,'lost')",
			"UPDATE t SET v='later' WHERE id=3; INSERT INTO t VALUES(5,'later')",
			"SELECT group_concat(id||v,' ') FROM (SELECT * FROM t ORDER BY id)", "1lost 3later 4lost 5later"},
		{"both changed a row", "CREATE TABLE t(id INTEGER PRIMARY KEY, v); INSERT INTO t VALUES(1,'a'),(2,'b'),(3,'c')",
			"UPDATE t SET v='lost'; INSERT INTO t VALUES(4,'lost')", "UPDATE t SET v='later' WHERE id=1; DELETE FROM t WHERE id=2; INSERT INTO t VALUES(4,'later')",
			"SELECT group_concat(id||v,' ') FROM t", "1later 3lost 4later"},
		{"a unique value moves", "CREATE TABLE t(id INTEGER PRIMARY KEY, u UNIQUE); INSERT INTO t VALUES(9,'x'),(5,'y')",
			"DELETE FROM t WHERE id=9; INSERT INTO t VALUES(1,'x')", "INSERT INTO t VALUES(6,'z')", "SELECT group_concat(id||u,' ') FROM t", "1x 5y 6z"},
		{"unique values shift and swap", "CREATE TABLE t(id INTEGER PRIMARY KEY, u UNIQUE); INSERT INTO t VALUES(1,1),(2,2),(3,3),(4,4),(5,5)",
			"UPDATE t SET u=-u; UPDATE t SET u=6-id WHERE id<3 OR id>3; UPDATE t SET u=9 WHERE id=3", "INSERT INTO t VALUES(6,6)",
			"SELECT group_concat(u,' ') FROM (SELECT * FROM t ORDER BY id)", "5 4 9 2 1 6"},
		{"a unique value is taken", "CREATE TABLE t(id PRIMARY KEY, u UNIQUE)", "INSERT INTO t VALUES(1,'x'),(2,'y')", "INSERT INTO t VALUES(3,'x')",
			"SELECT group_concat(id||u,' ') FROM (SELECT * FROM t ORDER BY id)", "2y 3x"},
		{"no key", "CREATE TABLE t(v); INSERT INTO t VALUES('a')", "INSERT INTO t VALUES('lost'),('and this')", "INSERT INTO t VALUES('later')",
			"SELECT group_concat(v,' ') FROM (SELECT * FROM t ORDER BY v)", "a and this later lost"},
		{"many line breaks", "CREATE TABLE t(id PRIMARY KEY, v); INSERT INTO t VALUES(1, replace(printf('%.3000c','x'),'x','y'||char(10)))",
			"INSERT INTO t VALUES(2, replace(printf('%.600c','x'),'x','line'||char(10))); DELETE FROM t WHERE id=1", "", "SELECT id||' '||length(v) FROM t", "2 3000"},
		{"definitions end in comments", "CREATE TABLE t(v)", "CREATE VIEW a AS SELECT 1 AS n -- one\n; CREATE VIEW b AS SELECT 2 AS n -- it's two\n; INSERT INTO t VALUES(3)", "",
			"SELECT group_concat(n,' ') FROM (SELECT n FROM a UNION SELECT n FROM b UNION SELECT v FROM t)", "1 2 3"},
		{"names", "CREATE TABLE \"a\tb\"(\"no\u00a0break\" PRIMARY KEY, \"two\nlines\")", "INSERT INTO \"a\tb\" VALUES(1,2)", "",
			"SELECT \"no\u00a0break\"+\"two\nlines\" FROM \"a\tb\"", "3"},
		{"renamed in case", "CREATE TABLE t(id PRIMARY KEY, value); INSERT INTO t VALUES(1,'a')", "UPDATE t SET value='lost'",
			"ALTER TABLE t RENAME COLUMN value TO Value; ALTER TABLE t RENAME COLUMN id TO ID; ALTER TABLE t RENAME TO T2; ALTER TABLE T2 RENAME TO T", "SELECT value FROM t", "lost"},
		{"autoincrement", "CREATE TABLE t(id INTEGER PRIMARY KEY AUTOINCREMENT, v)", "INSERT INTO t VALUES(7,'lost')", "INSERT INTO t VALUES(3,'later')",
			"SELECT group_concat(id||v,' ')||(SELECT seq FROM sqlite_sequence) FROM t", "3later 7lost7"},
		{"first autoincrement", "CREATE TABLE other(v)", "CREATE TABLE t(id INTEGER PRIMARY KEY AUTOINCREMENT, v); INSERT INTO t VALUES(7,'lost')", "", "SELECT id||v FROM t", "7lost"},
		{"full-text index", `CREATE TABLE t(id INTEGER PRIMARY KEY, v); CREATE VIRTUAL TABLE f USING fts5(v, content=t, content_rowid=id);
			CREATE TRIGGER a AFTER INSERT ON t BEGIN INSERT INTO f(rowid, v) VALUES(new.id, new.v); END`,
			"INSERT INTO t VALUES(1,'lost words')", "INSERT INTO t VALUES(2,'later words')", "SELECT group_concat(rowid,' ') FROM f WHERE f MATCH 'words'", "1 2"},
		{"triggers", `CREATE TABLE t(id INTEGER PRIMARY KEY); CREATE TABLE log(v); CREATE TABLE n(id INTEGER PRIMARY KEY, n); INSERT INTO n VALUES(1,0);
			CREATE TRIGGER a AFTER INSERT ON t BEGIN INSERT INTO log VALUES('made '||new.id); UPDATE n SET n=n+1; END`,
			"INSERT INTO t VALUES(1)", "INSERT INTO log VALUES('later')", "INSERT INTO t VALUES(2); SELECT (SELECT group_concat(v,' ') FROM (SELECT v FROM log ORDER BY v)), n FROM n", "later made 1 made 2|2"},
		{"rows that refer", "CREATE TABLE p(id INTEGER PRIMARY KEY); CREATE TABLE c(id INTEGER PRIMARY KEY, p REFERENCES p ON DELETE CASCADE); INSERT INTO p VALUES(1)",
			"DELETE FROM p", "INSERT INTO c VALUES(1,1)", "SELECT (SELECT count(*) FROM p)||' '||(SELECT count(*) FROM c)", "1 1"},
		{"rows of one whose key is taken", `CREATE TABLE p(id INTEGER PRIMARY KEY, v); CREATE TABLE c(id PRIMARY KEY, p REFERENCES p(id)); CREATE TABLE d(id PRIMARY KEY, c REFERENCES c);
			INSERT INTO p VALUES(1,'a')`, "INSERT INTO p VALUES(2,'lost'); INSERT INTO c VALUES('x',2),('y',1); INSERT INTO d VALUES(1,'x'),(2,'y')", "INSERT INTO p VALUES(2,'later')",
			"SELECT (SELECT group_concat(id||v,' ') FROM p), (SELECT group_concat(id||p,' ') FROM c), (SELECT group_concat(id||c,' ') FROM d)", "1a 2later|y1|2y"},
		{"definitions of what is gone", "CREATE TABLE t(id PRIMARY KEY, v); CREATE TABLE u(id PRIMARY KEY)", "CREATE INDEX i ON t(v); CREATE TRIGGER a AFTER INSERT ON t BEGIN SELECT 1; END; INSERT INTO u VALUES(1)",
			"DROP TABLE t", "SELECT count(*) FROM u", "1"},
		{"a dropped table", "CREATE TABLE t(id PRIMARY KEY); CREATE TABLE u(id PRIMARY KEY)", "INSERT INTO t VALUES(1); INSERT INTO u VALUES(1)", "DROP TABLE t", "SELECT count(*) FROM u", "1"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			now, sql, report := threeWayDiff(t, tt.before, tt.lost, tt.later)
			for _, table := range report.Tables {
				if table.Err != nil {
					t.Errorf("table %+v", table)
				}
			}
			python := filepath.Join(t.TempDir(), "python.db")
			sqlite(t, now, "VACUUM INTO '"+python+"'")
			sqlite(t, now, "PRAGMA foreign_keys=ON;"+sql)
			if got := sqlite(t, now, tt.query); got != tt.want {
				t.Errorf("%q, want %q, after\n%s", got, tt.want, sql)
			}
			cmd := exec.Command("python3", "-c", "import sqlite3, sys; c = sqlite3.connect(sys.argv[1]); c.execute('PRAGMA synchronous=OFF'); c.executescript(sys.stdin.read())", python)
			cmd.Stdin = strings.NewReader(sql)
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			if got := sqlite(t, python, tt.query); got != tt.want {
				t.Errorf("by Python: %q, want %q", got, tt.want)
			}
		})
	}
}

// A row that was changed in both the quarantined copy and the current database is reported as an SQL comment
// that shows both versions.
func TestConflictIsTold(t *testing.T) {
	t.Parallel()
	_, sql, report := threeWayDiff(t, "CREATE TABLE t(id INTEGER PRIMARY KEY, v); INSERT INTO t VALUES(1,'a')", "UPDATE t SET v='lost'", "UPDATE t SET v='later'")
	if want := (Table{Name: "t", Changed: 1, Conflicts: 1}); len(report.Tables) != 1 || report.Tables[0] != want {
		t.Errorf("%+v", report)
	}
	if !strings.Contains(sql, "-- both sides changed a row of \"t\", \"id\" IS 1\n--   now: \"v\" = 'later'\n--   in quarantine: \"v\" = 'lost'\n") || strings.Contains(sql, ";") {
		t.Error(sql)
	}
}

// Compare generates SQL that recovers lost commits from a quarantined copy of the database. If the point where
// that copy diverged from the current database is unknown, the SQL must only insert rows.
func TestUnknownBranchPointOnlyAdds(t *testing.T) {
	t.Parallel()
	kept, now := pair(t, "CREATE TABLE t(id PRIMARY KEY, v); INSERT INTO t VALUES(1,'a'),(2,'b')",
		"INSERT INTO t VALUES('m','lost'); UPDATE t SET v='lost' WHERE id=1; DELETE FROM t WHERE id=2",
		"WITH n(i) AS (SELECT 10 UNION ALL SELECT i+1 FROM n WHERE i<400) INSERT INTO t SELECT i,'later' FROM n")
	var report Report
	sql := *compareFrom(t, "", kept, now, &report)
	if strings.Contains(sql, "\nDELETE") || strings.Contains(sql, "\nUPDATE") {
		t.Error(sql)
	}
	sqlite(t, now, sql)
	if got := sqlite(t, now, "SELECT group_concat(v||n,' ') FROM (SELECT v, count(*) AS n FROM t GROUP BY v)"); got != "a1 b1 later391 lost1" {
		t.Errorf("%s after\n%s", got, sql)
	}
}

// edits returns the SQL of a transaction with n random changes. The text values that it writes start with
// the given prefix.
func edits(r *rand.Rand, who string, n int) string {
	b := strings.Builder{}
	b.WriteString("BEGIN;\n")
	for i := range n {
		table := []string{"ids", "names", "pairs"}[r.IntN(3)]
		id, value := r.IntN(30), fmt.Sprintf("'%s%d'||char(10)||%d", who, i, r.IntN(3))
		switch r.IntN(4) {
		case 0:
			fmt.Fprintf(&b, "DELETE FROM %s WHERE k=%d;\n", table, id)
		case 1:
			fmt.Fprintf(&b, "UPDATE OR IGNORE %s SET v=%s, u=%d WHERE k=%d;\n", table, value, r.IntN(60), id)
		default:
			fmt.Fprintf(&b, "INSERT OR IGNORE INTO %s(k,v,u) VALUES(%d,%s,%d);\n", table, id, value, r.IntN(60))
		}
	}
	return b.String() + "COMMIT"
}

// rowsOf returns the rows of the tables ids, names and pairs, indexed by table name and key.
func rowsOf(t *testing.T, path string) map[string]string {
	t.Helper()
	all := map[string]string{}
	for _, table := range []string{"ids", "names", "pairs"} {
		for line := range strings.Lines(sqlite(t, path, "SELECT k, quote(v)||' '||quote(u) FROM "+table+" ORDER BY k")) {
			key, row, _ := strings.Cut(strings.TrimSpace(line), "|")
			all[table+" "+key] = row
		}
	}
	return all
}

// Two copies of a database get different random edits. Merging the first into the second must preserve the
// second's edits. Each edit of the first must be applied or counted as a conflict.
func TestRandomEdits(t *testing.T) {
	testenv.Extended(t, "is slow")
	t.Parallel()
	seed := testenv.Seed(t)
	r := rand.New(rand.NewPCG(seed, 0))
	for range 4 {
		before := `CREATE TABLE ids(k INTEGER PRIMARY KEY, v, u UNIQUE); CREATE TABLE names(k TEXT PRIMARY KEY, v, u);
			CREATE TABLE pairs(k, v, u, PRIMARY KEY(k)) WITHOUT ROWID;` + edits(r, "before", 60)
		lost, later := edits(r, "lost", r.IntN(40)), edits(r, "later", r.IntN(40))
		kept, now := pair(t, before, lost, later)
		branch := filepath.Join(t.TempDir(), "branch.db")
		sqlite(t, branch, before)
		was, in, have := rowsOf(t, branch), rowsOf(t, kept), rowsOf(t, now)
		var report Report
		sql := *compareFrom(t, branch, kept, now, &report)
		sqlite(t, now, sql)
		got := rowsOf(t, now)
		keys := maps.Clone(was)
		maps.Copy(keys, in)
		maps.Copy(keys, have)
		conflicts := int64(0)
		for key := range keys {
			want := have[key]
			if in[key] != was[key] && have[key] == was[key] {
				want = in[key]
			}
			if got[key] != have[key] && have[key] != was[key] {
				t.Errorf("seed %d: %s was changed later to %q and is %q", seed, key, have[key], got[key])
			}
			if got[key] != in[key] && in[key] != was[key] {
				conflicts++
				// Table ids has a UNIQUE column, so a change can also conflict with another row.
				if strings.HasPrefix(key, "ids") {
					continue
				}
			}
			if got[key] != want {
				t.Errorf("seed %d: %s is %q, want %q", seed, key, got[key], want)
			}
		}
		told := int64(0)
		for _, table := range report.Tables {
			told += table.Conflicts
		}
		if told != conflicts {
			t.Errorf("seed %d: %d conflicts are told, there are %d", seed, told, conflicts)
		}
		if t.Failed() {
			t.Fatalf("before:\n%s\nlost:\n%s\nlater:\n%s\n%s", before, lost, later, sql)
		}
	}
}

// The SQL from Compare must report a UNIQUE violation as a conflict, even if the table has a clause such as ON
// CONFLICT REPLACE.
func TestSchemaConflictClause(t *testing.T) {
	t.Parallel()
	for _, clause := range []string{"REPLACE", "IGNORE", "ROLLBACK"} {
		t.Run(clause, func(t *testing.T) {
			t.Parallel()
			now, sql, report := threeWayDiff(t,
				"CREATE TABLE t(id INTEGER PRIMARY KEY, u UNIQUE ON CONFLICT "+clause+"); INSERT INTO t VALUES(1,'a')",
				"UPDATE t SET u='x'; INSERT INTO t VALUES(2,'y'),(3,'z')", "INSERT INTO t VALUES(4,'x'),(5,'y')")
			got := sqlite(t, now, sql+"SELECT group_concat(id||u,' ') FROM (SELECT * FROM t ORDER BY id)")
			if got != "1a 3z 4x 5y" || report.Tables[0].Conflicts != 2 {
				t.Errorf("%q, %+v after\n%s", got, report, sql)
			}
		})
	}
}

// A failover loses a DELETE, and the surviving row then gets a value in a new column. The SQL that reapplies
// the lost commits must not delete that row, because the new value would be lost.
func TestDeleteWithAddedColumn(t *testing.T) {
	t.Parallel()
	now, sql, report := threeWayDiff(t, "CREATE TABLE t(id INTEGER PRIMARY KEY, v); INSERT INTO t VALUES(1,'a')",
		"DELETE FROM t", "ALTER TABLE t ADD COLUMN w; UPDATE t SET w='later'")
	if got := sqlite(t, now, sql+"SELECT w FROM t"); got != "later" || report.Tables[0].Conflicts != 1 {
		t.Errorf("%q, %+v after\n%s", got, report, sql)
	}
}
