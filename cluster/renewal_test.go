package cluster

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/lease"
)

// A voter grants a shorter lease than requested if the request exceeds its limits. One limit is its timing
// setting, and the other is a maximum stored on its disk. A primary of an older version would not notice that
// its lease was shortened, so the voter must reject its request instead.
func TestGrant(t *testing.T) {
	short, long := lease.LevelLAN.Timing().Lease, lease.LevelWAN.Timing().Lease
	for _, test := range []struct {
		timing Timing
		// recorded is the lease duration expected in the second round of requests. By then the voter has had
		// the chance to raise its on-disk limit for leases.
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
