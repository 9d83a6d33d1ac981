package testcluster_test

import (
	"net/http"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestCleanRestartsOfSingleVoterScanNothing(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "restarts a node twice")
	m := newMatrixRun(t, matrixCell{topology: singleVoter})
	m.prepare()
	m.target = m.startFirst()
	m.commitAndSync()
	for range 2 {
		testenv.Must(t, m.target.Terminate(time.Minute))
		wal, err := os.Stat(m.path(m.target) + "-wal")
		testenv.Must(t, err)
		if wal.Size() > 0 {
			t.Errorf("the stop has left a WAL of %d bytes", wal.Size())
		}
		m.startIfStopped(m.target)
		scans, err := metric(m.ctx, m.awaitWriter(), `lsnode_scans_total{database="`+testcluster.DatabaseName+`"}`)
		testenv.Must(t, err)
		if scans != 0 {
			t.Errorf("the start has scanned the file %v times", scans)
		}
	}
}

// TestPowerFailsAroundStopOfSoleVoter cuts the power while a single voter stops, or while an application writes and
// checkpoints in its absence. The follower and the primary must end up equal, with every synced commit.
func TestPowerFailsAroundStopOfSoleVoter(t *testing.T) {
	t.Parallel()
	if !long() {
		t.Skip("it reboots a host many times: LSNODE_LONG=1 runs it")
	}
	p := newPowerCluster(t, 20*time.Minute, testcluster.Options{Nonvoters: true, Size: 2})
	first := p.Nodes[0]
	for range 30 {
		testenv.Must(t, second(p.writer(first, "bank", "--count", "50").Wait()))
		p.mustSync(first, 10*time.Second, http.StatusOK)
		p.sealVisible(first)
		if p.chance(3) {
			testenv.Must(t, first.Terminate(time.Minute))
			bank := p.writer(first, "bank", "--autocheckpoint", "20")
			p.waitMore(bank, 30)
			p.cut[int64(p.workers)] = true
			testenv.Must(t, p.host(first).PowerOff(p.rng, bank))
		} else {
			testenv.Must(t, first.Signal(syscall.SIGTERM))
			p.pause(100 * time.Millisecond)
			testenv.Must(t, p.host(first).PowerOff(p.rng))
		}
		early := p.boot(p.host(first))
		testenv.Must(t, second(first.WaitFor(p.ctx, "a primary", testcluster.IsPrimary)))
		p.finish(early...)
		p.mustSync(first, 10*time.Second, http.StatusOK)
		p.check()
	}
}
