package dbfile

import (
	"bytes"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// TRUNCATE checkpoints complete while a snapshot is open, and the snapshot's pages stay the same.
func TestSnapshotYieldsToCheckpoints(t *testing.T) {
	testenv.Tool(t, "sqlite3")
	testenv.Extended(t, "is slow")
	path := filepath.Join(t.TempDir(), "app.db")
	shell := func(sql string) string {
		out, err := exec.Command("sqlite3", "-cmd", ".timeout 20000", path, "pragma synchronous=off; "+sql).CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v: %s", sql, err, out)
		}
		return string(out)
	}
	shell("pragma journal_mode=wal; create table t(v); insert into t select randomblob(3000) from generate_series(1, 50)")
	db, err := sqlitedb.Open(t.Context(), path, sqlitedb.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	shell("update t set v=randomblob(3000) where rowid%5=0")
	s, err := db.Snapshot(t.Context(), false)
	if err != nil {
		t.Fatal(err)
	}
	want := make([]byte, s.PageCount()*s.PageSize())
	if err := s.ReadPages(1, want); err != nil {
		t.Fatal(err)
	}
	y := newYieldingSnapshot(db, s)
	defer y.Close()
	for _, sql := range []string{
		"select 1 where 0",
		"update t set v=randomblob(3000) where rowid%2=0",
		"delete from t where rowid>10; vacuum",
		"insert into t select randomblob(3000) from generate_series(1, 80)",
	} {
		if out := shell(sql + "; pragma wal_checkpoint(truncate)"); !strings.HasPrefix(out, "0|0|0") {
			t.Fatalf("after %q, the checkpoint returned %s", sql, out)
		}
		got := make([]byte, len(want))
		if err := y.ReadPages(1, got); err != nil || !bytes.Equal(got, want) {
			t.Fatalf("after %q, the snapshot has changed (error: %v)", sql, err)
		}
	}
}
