//go:build linux && cgo

package setup

import (
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/policy"
	"github.com/lsnode/lsnode/internal/core/units"
)

func TestRetentionIsSpelledOutUnlessItDeletesNothing(t *testing.T) {
	next := policy.Policy{Retention: 6 * time.Minute, Grace: 90 * time.Minute}
	for inForce, want := range map[time.Duration]string{
		720 * time.Hour: "from 30 days to 6 minutes. Any older restore points are deleted 1 hour 30 minutes after",
		units.Forever:   "warning: this lets the archive's history expire after 6 minutes",
		0:               "is set to 6 minutes",
	} {
		if got := describeRetention(inForce, next); !strings.Contains(got, want) {
			t.Errorf("with %s in force: got %q, want it to contain %q", inForce, got, want)
		}
	}
	if got := describeRetention(0, policy.Policy{Retention: units.Forever}); got != "" {
		t.Errorf("a retention without expiry is described as %q, want nothing", got)
	}
	if got := describeRetention(next.Retention, next); got != "" {
		t.Errorf("an unchanged retention is described as %q, want nothing", got)
	}
}
