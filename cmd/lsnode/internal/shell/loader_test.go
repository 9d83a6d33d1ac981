package shell

import (
	"cmp"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/optional/sql/dump"
)

// dump returns the node's database as SQL text.
func (n *testNode) dump() string {
	n.t.Helper()
	conn, err := n.db.Conn(n.t.Context())
	if err != nil {
		n.t.Fatal(err)
	}
	defer conn.Close()
	var text strings.Builder
	err = dump.Write(&text, func(sql string, each func([]any) error) error {
		rows, err := conn.QueryContext(n.t.Context(), sql)
		if err != nil {
			return err
		}
		defer rows.Close()
		for err == nil && rows.Next() {
			columns, _ := rows.Columns()
			values, pointers := make([]any, len(columns)), make([]any, len(columns))
			for i := range values {
				pointers[i] = &values[i]
			}
			if err = rows.Scan(pointers...); err == nil {
				err = each(values)
			}
		}
		return cmp.Or(err, rows.Err())
	})
	if err != nil {
		n.t.Fatal(err)
	}
	return text.String()
}

// wantValue checks a query's result on a connection other than the engine's.
func (n *testNode) wantValue(query, want string) {
	n.t.Helper()
	var got string
	if err := n.db.QueryRow(query).Scan(&got); err != nil || got != want {
		n.t.Errorf("%s: got %q, %v; want %q", query, got, err, want)
	}
}

func TestLoadVirtualTables(t *testing.T) {
	schema := `CREATE TABLE posts(id INTEGER PRIMARY KEY AUTOINCREMENT, body);
		CREATE VIRTUAL TABLE "it's" USING fts4(
			body);
		CREATE VIRTUAL TABLE external USING fts4(body, content=posts);
		CREATE VIRTUAL TABLE nothing4 USING fts4(body, content=''); INSERT INTO nothing4(docid, body) VALUES(1, 'word');
		CREATE VIRTUAL TABLE box USING rtree(id, x0, x1);
		CREATE TRIGGER indexer AFTER INSERT ON posts BEGIN
			INSERT INTO "it's" VALUES(new.body); INSERT INTO external(docid, body) VALUES(new.id, new.body); END;
		INSERT INTO posts(body) VALUES('old word'); INSERT INTO box VALUES(7, 1, 2);`
	source := startNode(t, schema)
	_, err := source.db.Exec(`CREATE VIRTUAL TABLE five USING fts5(body); INSERT INTO five VALUES('word');
		CREATE VIRTUAL TABLE bare USING fts5(body, content=''); INSERT INTO bare VALUES('word');
		CREATE VIRTUAL TABLE terms USING fts5vocab(bare, row)`)
	hasFTS5 := err == nil // It needs a build tag.
	dumps := map[string]string{"lsnode": source.dump()}
	if text, err := exec.Command("sqlite3", source.path, ".dump").Output(); err == nil {
		dumps["sqlite3"] = string(text)
	}
	for name, text := range dumps {
		t.Run(name, func(t *testing.T) {
			n := startNode(t, "")
			if _, err := n.run(Config{}, text+"INSERT INTO posts(body) VALUES('new word');"); err != nil {
				t.Fatal(err)
			}
			n.wantValue(`SELECT count(*) FROM "it's" WHERE body MATCH 'word'`, "2")
			n.wantValue("SELECT count(*) FROM external WHERE body MATCH 'word'", "2")
			n.wantValue("SELECT id FROM box WHERE x0 < 2", "7")
			n.wantValue("PRAGMA integrity_check", "ok")
			if hasFTS5 {
				n.wantValue("SELECT body FROM five('word')", "word")
				n.wantValue("SELECT term FROM terms", "word")
			}
			_, err := n.run(Config{}, "DELETE FROM box_node;")
			wantError(t, err, "may not be modified")
		})
	}
}

// The table of AUTOINCREMENT counters remains in a dump after the last table that uses it is dropped.
func TestLoadSequenceTable(t *testing.T) {
	for _, table := range []string{"CREATE TABLE t(id INTEGER PRIMARY KEY AUTOINCREMENT); INSERT INTO t VALUES(1);", "CREATE TABLE t(id);"} {
		n := startNode(t, "")
		_, err := n.run(Config{}, "BEGIN;"+table+`PRAGMA writable_schema=ON; CREATE TABLE IF NOT EXISTS sqlite_sequence(name,seq);
			DELETE FROM sqlite_sequence; INSERT INTO sqlite_sequence VALUES('t',7); PRAGMA writable_schema=OFF; COMMIT;`)
		if err != nil {
			t.Fatal(err)
		}
		n.wantValue("SELECT group_concat(name || seq) FROM sqlite_sequence", "t7")
		n.wantValue("SELECT group_concat(name) FROM sqlite_schema", "t,sqlite_sequence")
	}
}

// A dump that would leave an invalid schema or virtual table changes nothing.
func TestLoadRejectsInvalidVirtualTables(t *testing.T) {
	valid := startNode(t, "CREATE VIRTUAL TABLE box USING rtree(id, x0, x1); INSERT INTO box VALUES(7, 1, 2)").dump()
	const reset = "PRAGMA writable_schema=RESET;"
	n := startNode(t, "")
	for _, c := range [][3]string{
		{"USING rtree", "USING unknown", "sqlite3 -bail"},
		{"VIRTUAL TABLE box USING rtree", "TABLE box", "may not be modified"},
		{"TABLE box USING", "TABLE other USING", "may not be modified"},
		{"'box',0,", "'box',2,", "may not be modified"},
		{"x1)'", "x1); SELECT 1'", "more than one statement"},
		{reset, "CREATE TABLE box(a);", "already exists"},
		{reset, "DROP TABLE box_node;", "box_node"},
		{reset, "DELETE FROM box_rowid;", "restore virtual table box"},
		{reset, "CREATE TRIGGER x AFTER INSERT ON box_node BEGIN SELECT 1; END;", "has a trigger"},
		{reset, "UPDATE sqlite_master SET sql = '';", "may not be modified"},
	} {
		_, err := n.run(Config{}, strings.Replace(valid, c[0], c[1], 1))
		wantError(t, err, c[2], "Nothing was committed")
		n.wantValue("SELECT count(*) FROM sqlite_schema", "0")
	}
}

func TestLoadSkipsPlannerSamples(t *testing.T) {
	n := startNode(t, "CREATE TABLE t(v)")
	if _, err := n.run(Config{}, "ANALYZE sqlite_schema; INSERT INTO sqlite_stat4 VALUES('t','i','1','0','0',X'03'); INSERT INTO t VALUES(1)"); err != nil {
		t.Fatal(err)
	}
	n.wantValue("SELECT count(*) FROM t", "1")
}

func TestErrorNamesTableWithReservedName(t *testing.T) {
	n := startNode(t, `CREATE TABLE search_content(body); CREATE VIRTUAL TABLE search USING fts4(body, content=search_content);
		CREATE TRIGGER indexer AFTER INSERT ON search_content BEGIN SELECT 1; END`)
	_, err := n.run(Config{}, "INSERT INTO search_content VALUES(1)")
	wantError(t, err, "the table search_content")
}

func TestEmptyScriptFailsWithoutDatabase(t *testing.T) {
	n := startNode(t, "CREATE TABLE t(v)")
	if _, err := n.run(Config{}, ""); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(n.path); err != nil {
		t.Fatal(err)
	}
	_, err := n.run(Config{}, "")
	wantError(t, err, "unable to open")
}
