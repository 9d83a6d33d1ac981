package archiver

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/walstream"
)

// The archiver periodically checks that the archive can be restored. A check can miss a segment that is
// uploaded while it runs, so another check must follow soon.
func TestUploadDuringCheck(t *testing.T) {
	now := time.Now()
	s := newPlanner(sweepPolicy(), Report{}, now)
	s.uploaded(1, object{Segment: layout.Segment{Min: 6, Max: 6}}, walstream.Position{Epoch: 1, TXID: 6}, now)
	s.proved(5, now)
	if wait := s.proveAt.Sub(now); wait > proveAfter {
		t.Errorf("the next check is due in %s", wait)
	}
}
