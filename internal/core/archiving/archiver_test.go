package archiving

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/archiver"
	"github.com/lsnode/lsnode/internal/core/metrics"
)

// Deleting expired objects does not advance the time of the last successful write.
func TestDeleteIsNoWrite(t *testing.T) {
	a := &Archives{Node: Node{Metrics: metrics.New(metrics.Sources{})}}
	a.recordEvent(archiver.Event{Database: "app", Kind: archiver.KindSegment, Time: time.Unix(1, 0)})
	a.recordEvent(archiver.Event{Database: "app", Kind: archiver.KindDelete, Time: time.Unix(2, 0)})
	if got := a.Metrics.Database("app").ArchivedAt.Value(); got != 1 {
		t.Errorf("last write at %v, want 1", got)
	}
}
