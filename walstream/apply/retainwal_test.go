package apply_test

import (
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/apply"
)

// openDemoted returns a replica that was writable and is fenced again, after its first checkpoint.
func openDemoted(t *testing.T, change func(*apply.Config)) *testReplica {
	t.Helper()
	_, first := newSource(t, 1024, "create table t(k)")
	c := open(t, create(t, t.TempDir(), first), change)
	_, err := c.Unfence(t.Context())
	testenv.Must(t, err)
	testenv.Must(t, c.Fence(t.Context()))
	c.run(t)
	testenv.Eventually(t, "a checkpoint has run", func() bool { return c.Stats().Checkpoints > 0 })
	return c
}

func TestDemotedReplicaRetainsItsWALUntilItIsCompared(t *testing.T) {
	for name, conclude := range map[string]func(*testing.T, *testReplica){
		"Settle": func(_ *testing.T, c *testReplica) { c.Settle(c.Durable()) },
		"Forget": func(t *testing.T, c *testReplica) { testenv.Must(t, c.Forget(t.Context())) },
	} {
		t.Run(name, func(t *testing.T) {
			c := openDemoted(t, nil)
			stats := c.Stats()
			if stats.Frames == 0 {
				t.Fatalf("the WAL has restarted before %s", name)
			}
			if stats.Copied != stats.Frames {
				t.Errorf("the checkpoint copied %d frames, want %d", stats.Copied, stats.Frames)
			}
			if !stats.KeptSince.IsZero() {
				t.Error("the WAL is reported as stuck")
			}
			conclude(t, c)
			testenv.Eventually(t, "the WAL is empty", func() bool { return c.Stats().Frames == 0 })
		})
	}
}

func TestDemotedReplicaTruncatesALargeWAL(t *testing.T) {
	c := openDemoted(t, func(c *apply.Config) { c.KeepWAL = 1024 })
	wal, err := c.db.Wal().Stat()
	testenv.Must(t, err)
	if wal.Size() != 0 {
		t.Errorf("the WAL has %d bytes, want 0", wal.Size())
	}
}
