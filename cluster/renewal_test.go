package cluster

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/lease"
)

// A voter grants no more than its setting and its record allow. Only a primary that reads the response gets a
// shorter lease: an older binary would credit the whole one.
func TestGrant(t *testing.T) {
	short, long := lease.LevelLAN.Timing().Lease, lease.LevelWAN.Timing().Lease
	for _, test := range []struct {
		timing   Timing
		recorded time.Duration // what is granted once the record is stored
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
