package cluster_test

import (
	"errors"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
)

func TestLeaveDoesNotWaitForEachDeadMember(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w, old := startOne(t)
		for _, name := range []string{"n2", "n3", "n4"} {
			dead := w.add(name, nil)
			dead.start(old.c.Address())
			dead.kill()
			time.Sleep(10 * time.Second)
		}
		began := time.Now()
		if err := old.c.Leave(timeoutCtx(t)); !errors.Is(err, cluster.ErrSoleVoter) {
			t.Fatalf("Leave() without a successor = %v, want %v", err, cluster.ErrSoleVoter)
		}
		if took := time.Since(began); took > 6*time.Second {
			t.Errorf("the refusal took %s of virtual time, want a single wait", took)
		}
		next := w.add("n5", nil)
		next.start(old.c.Address())
		began = time.Now()
		if err := old.c.Leave(timeoutCtx(t)); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took > 3*time.Second {
			t.Errorf("Leave took %s of virtual time, want no wait for the dead members", took)
		}
		old.awaitRemoved()
		w.checkAcked(w.primary())
	})
}
