package engine

import (
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api/hrana"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// A dump runs under the same restrictions as a client's SQL, and none of its queries is refused. The dump
// includes a virtual table's internal tables, and preserves text that is not UTF-8.
func TestDump(t *testing.T) {
	c := newClient(t)
	c.cursor("CREATE TABLE raw(k TEXT PRIMARY KEY)", "INSERT INTO raw VALUES(CAST(x'e9' AS TEXT))",
		"CREATE VIRTUAL TABLE box USING rtree(id, x0, x1)")
	got := c.post(hrana.FormDump, `{"requests":[]}`).Body.String()
	for _, want := range []string{`INSERT INTO "raw"(rowid,"k") VALUES(1,CAST(X'e9' AS TEXT));`, `INSERT INTO "box_node"`} {
		if !strings.Contains(got, want) || !strings.HasSuffix(got, "\nCOMMIT;\n") {
			t.Errorf("the dump is incomplete or lacks %s:\n%s", want, got)
		}
	}
}

// If a client stops reading a database dump, the dump's read transaction times out, so that the WAL can be
// reset.
//
// A dump also does not count against the limit on streaming queries.
func TestStalledDump(t *testing.T) {
	testenv.Extended(t, "is slow")
	c := newClient(t)
	c.want("", "UPDATE t SET at = zeroblob(100000)")
	task := c.task
	task.Form, task.Time = hrana.FormDump, 300*time.Millisecond
	in, out := io.Pipe()
	ended := make(chan error)
	go func() {
		_, err := c.server.Execute(t.Context(), task, new(hrana.Pipeline), replyCursor{out})
		ended <- err
	}()
	if _, err := in.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	if n := len(c.server.cursors); n != 0 {
		t.Errorf("the dump holds %d cursor slots", n)
	}
	c.want("", "DELETE FROM t")
	checkpointer, err := open(task.Path, true)
	if err != nil {
		t.Fatal(err)
	}
	defer checkpointer.close()
	for end := time.Now().Add(20 * time.Second); ; time.Sleep(10 * time.Millisecond) {
		err := checkpointer.exec("PRAGMA wal_checkpoint(TRUNCATE)")
		if wal, statErr := os.Stat(task.Path + "-wal"); statErr == nil && wal.Size() == 0 {
			break
		}
		if time.Now().After(end) {
			t.Errorf("the WAL cannot be reset: %v", err)
			break
		}
	}
	in.Close()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}
