package apply_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/apply"
)

// afterIdleCheckpoint runs a test in virtual time, with a replica that has just had its first idle checkpoint.
func afterIdleCheckpoint(t *testing.T, test func(*testing.T, *source, *testReplica)) {
	synctest.Test(t, func(t *testing.T) {
		s, first := newSource(t, 1024, "create table t(k)")
		c := open(t, create(t, t.TempDir(), first), func(c *apply.Config) {
			c.IdleAfter = time.Second
			c.IdleCheckpointInterval = time.Minute
		})
		c.mustApply(t, s.step(t, "insert into t values(1)"))
		c.Settle(s.pos)
		c.run(t)
		time.Sleep(2 * time.Second)
		test(t, s, c)
		if frames := c.Stats().Frames; frames != 0 {
			t.Errorf("the WAL ends with %d frames, want 0", frames)
		}
		if c.Durable() != s.pos {
			t.Errorf("the saved position is %s, want %s", c.Durable(), s.pos)
		}
	})
}

func TestOccasionalTransactionsShareAnIdleCheckpoint(t *testing.T) {
	afterIdleCheckpoint(t, func(t *testing.T, s *source, c *testReplica) {
		for minute := range uint64(2) {
			for range 5 {
				c.mustApply(t, s.step(t, "insert into t values(zeroblob(2000))"))
				if !c.HoldsBuffers() {
					t.Fatal("the transaction has used no buffer")
				}
				time.Sleep(10 * time.Second)
				if c.HoldsBuffers() {
					t.Error("the replica holds its buffers while its checkpoint waits")
				}
			}
			if n := c.Stats().Checkpoints; n != minute+1 {
				t.Errorf("%d checkpoints, want %d", n, minute+1)
			}
			time.Sleep(10 * time.Second)
		}
	})
}

func TestIdleCheckpointWaitsOnlyForPlainTransactions(t *testing.T) {
	for name, act := range map[string]func(*testing.T, *source, *testReplica){
		"repair": func(t *testing.T, s *source, c *testReplica) {
			testenv.Must(t, c.Repair(t.Context(), s.step(t, "insert into t values(2)")))
		},
		"demotion": func(t *testing.T, s *source, c *testReplica) {
			_, err := c.Unfence(t.Context())
			testenv.Must(t, err)
			testenv.Must(t, c.Fence(t.Context()))
			c.Settle(s.pos)
		},
		"abandoned promotion": func(t *testing.T, s *source, c *testReplica) {
			testenv.Must(t, c.ExpectWriters())
			c.mustApply(t, s.step(t, "insert into t values(2)"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			afterIdleCheckpoint(t, func(t *testing.T, s *source, c *testReplica) {
				act(t, s, c)
				time.Sleep(2 * time.Second)
			})
		})
	}
}

func TestBusyProcessPostponesOnlyIdleCheckpoints(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, first := newSource(t, 1024, "create table t(k)")
		busyUntil := time.Now().Add(time.Minute)
		c := open(t, create(t, t.TempDir(), first), func(c *apply.Config) {
			c.IdleAfter = time.Second
			c.CheckpointFrames = 50
			c.Busy = func() bool { return time.Now().Before(busyUntil) }
		})
		c.mustApply(t, s.step(t, "insert into t values(1)"))
		c.Settle(s.pos)
		c.run(t)
		wantAfter := func(wait time.Duration, want uint64, situation string) {
			t.Helper()
			if time.Sleep(wait); c.Stats().Checkpoints != want {
				t.Errorf("%d checkpoints %s, want %d", c.Stats().Checkpoints, situation, want)
			}
		}
		wantAfter(10*time.Second, 0, "while busy")
		c.mustApply(t, s.step(t, "insert into t values(zeroblob(100000))"))
		wantAfter(10*time.Second, 1, "with a long WAL")
		wantAfter(time.Minute, 2, "afterwards")
	})
}
