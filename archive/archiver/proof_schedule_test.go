package archiver

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/walstream"
)

// The archiver periodically checks that the archive can be restored. A check can miss a segment that is
// uploaded while it runs, so another check must follow.
func TestUploadDuringCheck(t *testing.T) {
	now := time.Now()
	s := newPlanner(sweepPolicy(), Report{}, now)
	s.uploaded(1, object{Segment: layout.Segment{Min: 6, Max: 6}}, walstream.Position{Epoch: 1, TXID: 6}, now)
	s.proved(5, now)
	if wait := s.proveAt.Sub(now); wait > proveRest {
		t.Errorf("the next check is due in %s", wait)
	}
	if wait := s.spotCheckAt.Sub(now); wait != proveAfter {
		t.Errorf("the next spot check is due in %s, want %s", wait, proveAfter)
	}
}

// After a move to an empty prefix, the first check fails. The status reports that failure until the next check.
func TestCheckFollowsAnUploadThatRepairsTheArchive(t *testing.T) {
	now := time.Now()
	s := newPlanner(sweepPolicy(), Report{TXID: 6}, now)
	s.broken(now)
	s.failed(laneMaintenance, jobProve, restore.ErrNoDatabase, now)
	snapshot := object{Segment: layout.Segment{Level: layout.LevelSnapshot, Min: 1, Max: 6}}
	s.uploaded(1, snapshot, walstream.Position{Epoch: 1, TXID: 6}, now)
	if j, at := s.next(laneMaintenance, now.Add(retryFirst)); j != jobProve {
		t.Errorf("the next job is %d in %s, want a check within %s", j, at.Sub(now), retryFirst)
	}
}
