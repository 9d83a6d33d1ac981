package adaptive

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/lease"
	"github.com/lsnode/lsnode/cluster/member"
)

func TestRaisedTimingNamesOnlyASlowDisk(t *testing.T) {
	c := New(member.New(member.Config{Name: "n1", Logger: slog.New(slog.DiscardHandler)}, "a", "cluster"), Config{})
	c.timeouts.Store(int32(lease.LevelWAN))
	c.ObserveSync(8 * time.Second)
	if reason := c.needed().Reason; strings.Contains(reason, "disk") {
		t.Errorf("after one freeze, the reason is %q", reason)
	}
	for range 5 {
		c.ObserveSync(700 * time.Millisecond)
	}
	if reason := c.needed().Reason; !strings.Contains(reason, "the disk of n1 is slow: an fsync typically takes 700ms") {
		t.Errorf("the reason is %q", reason)
	}
}
