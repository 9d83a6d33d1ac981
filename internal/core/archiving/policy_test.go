package archiving

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/policy"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// The archiver schedules snapshots by the amount of change only if the interval is zero.
func TestSnapshotIntervalReachesTheArchiverAsConfigured(t *testing.T) {
	for _, interval := range []time.Duration{0, 24 * time.Hour} {
		cfg, err := config.Config{Name: "n", ArchivePolicy: policy.Policy{Snapshot: interval}}.WithDefaults()
		testenv.Must(t, err)
		if p := (&Archives{Config: &cfg}).Policy(); p.Snapshot != interval || p.Retention == 0 {
			t.Errorf("with an interval of %s, the policy is %+v", interval, p)
		}
	}
}
