package life

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
)

// freshness.check returns an error if the replica lacks a commit that, by its reported lag, it should have.
// It accepts a replica that is current or that reports its lag truthfully.
func TestFreshness(t *testing.T) {
	now := time.Now()
	f := freshness{{walstream.Position{Epoch: 2, TXID: 10, Checksum: 1}, now.Add(-time.Second)}}
	for _, tt := range []struct {
		name     string
		at       walstream.Position
		lagMS    float64
		violates bool
	}{
		{"current", walstream.Position{Epoch: 2, TXID: 10, Checksum: 1}, 10, false},
		{"behind, and reports it", walstream.Position{Epoch: 2, TXID: 9, Checksum: 2}, 2000, false},
		{"behind, and hides it", walstream.Position{Epoch: 2, TXID: 9, Checksum: 2}, 10, true},
		{"on an abandoned history", walstream.Position{Epoch: 1, TXID: 20, Checksum: 2}, 10, true},
	} {
		if _, err := f.check(api.Database{Bookmark: tt.at.Bookmark(), LagMS: tt.lagMS}, now); (err != nil) != tt.violates {
			t.Errorf("%s: %v", tt.name, err)
		}
	}
}
