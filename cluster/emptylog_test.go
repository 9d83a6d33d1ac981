package cluster_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestOnlyAReadReplicaStartsWithAnEmptiedRaftLog(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w, primary := startOne(t)
		emptyLog := func(n *node) {
			n.kill()
			testenv.Must(t, os.Truncate(filepath.Join(n.dir, "raft", "raft.db"), 0))
		}
		replica := w.add("r", func(c *cluster.Config) { c.Nonvoter, c.Peers = true, []string{primary.c.Address()} })
		replica.start(primary.c.Address())
		replica.awaitFollower()

		emptyLog(replica)
		replica.start(primary.c.Address())
		replica.awaitFollower()

		emptyLog(primary)
		if err := primary.tryStart(); err == nil || !strings.Contains(err.Error(), "raft.db is damaged") {
			t.Errorf("the voter's start returned %v, want an error about raft.db", err)
		}
	})
}
