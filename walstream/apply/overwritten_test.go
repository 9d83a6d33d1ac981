package apply_test

import (
	"os"
	"testing"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// TestRepairBelowTheWAL checks that Repair restores pages that were overwritten in the database file after a
// checkpoint. This damage is easy to miss: the checkpointed frames stay in the WAL until it restarts, so reads
// can still return the correct pages.
func TestRepairBelowTheWAL(t *testing.T) {
	s, first := newSource(t, 1024, "create table t(k integer primary key, v)")
	c := open(t, create(t, t.TempDir(), first), nil)
	c.mustApply(t, s.step(t, "insert into t values(1,'one')"))
	checkpoint := func() []byte {
		t.Helper()
		if ran, err := c.db.Checkpoint(sqlitefile.AllFrames); !ran || err != nil {
			t.Fatalf("checkpoint: %v, %v", ran, err)
		}
		content, err := os.ReadFile(c.path)
		if err != nil {
			t.Fatal(err)
		}
		return content
	}
	before, err := os.ReadFile(c.path)
	if err != nil {
		t.Fatal(err)
	}
	right := checkpoint()
	if string(before) == string(right) {
		t.Fatal("the checkpoint has copied nothing")
	}
	if err := os.WriteFile(c.path, before, 0o644); err != nil { // restore the older content
		t.Fatal(err)
	}
	if string(checkpoint()) == string(right) {
		t.Fatal("a checkpoint alone has made it right: the test shows nothing")
	}
	nothing := &walstream.Txn{Header: walstream.Header{Kind: walstream.KindEpoch, Post: s.pos}, Pages: walstream.NoPages}
	if err := c.Repair(t.Context(), nothing); err != nil {
		t.Fatal(err)
	}
	if string(checkpoint()) != string(right) {
		t.Error("the file has still what was written over it")
	}
	assertSameRows(t, s, c.path, "select * from t")
}
