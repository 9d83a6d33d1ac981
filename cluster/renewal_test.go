package cluster

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/lease"
)

// TestGrant checks that a voter shortens a requested lease that exceeds the voter's limits. An older primary
// would not notice the shortening, so it must get an error instead.
func TestGrant(t *testing.T) {
	short, long := lease.LevelLAN.Timing().Lease, lease.LevelWAN.Timing().Lease
	for _, test := range []struct {
		timing Timing
		// recorded is the lease that the voter must grant after it has had a chance to save a longer maximum
		// lease to disk.
		recorded time.Duration
	}{{TimingAuto(), long}, {TimingLAN(), short}} {
		c, err := Open(t.Context(), Config{DataDir: t.TempDir(), Name: "n1", Timing: test.timing})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		for _, want := range []time.Duration{short, test.recorded} {
			if got, err := c.grant(renewRequest{Epoch: 1, Lease: long, Shorter: true}); got != want || err != nil {
				t.Errorf("auto %v: granted %v, %v; want %v", test.timing.Auto, got, err, want)
			}
			if got, err := c.grant(renewRequest{Epoch: 1, Lease: long}); (err == nil) != (want == long) {
				t.Errorf("auto %v: granted %v, %v to an older binary", test.timing.Auto, got, err)
			}
			if err := c.voter.StoreRecord(0); err != nil {
				t.Fatal(err)
			}
		}
	}
}
