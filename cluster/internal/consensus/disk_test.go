package consensus_test

import (
	"errors"
	"testing"

	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/cluster/internal/consensus"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
)

// Another leader may overwrite entries during the read, so the archive could receive a mixture of two logs.
func TestDiskFailsIfLeadershipEndsDuringTheRead(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w := newWorld(t)
		a := w.start("a")
		if err := a.Bootstrap(w.ctx()); err != nil {
			t.Fatal(err)
		}
		a.leadAlone()
		w.apply("one", a)
		read := a.Disk(a.RaftTerm())
		if log, err := read(archivevoter.Raft{}); err != nil || len(log.Entries) == 0 {
			t.Fatalf("the leader has read %d entries: %v", len(log.Entries), err)
		}
		a.LoseLeadershipOnRead()
		if _, err := read(archivevoter.Raft{}); !errors.Is(err, consensus.ErrNotLeader) {
			t.Errorf("got error %v, want %v", err, consensus.ErrNotLeader)
		}
	})
}
