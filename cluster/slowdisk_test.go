package cluster_test

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestAllVotersAllowForOneSlowDisk(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w := startThree(t)
		for _, sync := range []time.Duration{time.Second, 0} {
			for range 5 {
				w.nodes[2].c.ObserveSync(sync)
			}
			for _, n := range w.nodes {
				testenv.Eventually(t, "the allowance suits the disk", func() bool { return n.c.Raft.DiskAllowance() == 4*sync })
			}
		}
	})
}
