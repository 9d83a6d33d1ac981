package quorum

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/walstream"
)

// A witness stores no data, so it is never asked to acknowledge a commit.
//
// With two data nodes and a witness, a commit therefore needs both data nodes. If one is down, waiting for the
// commit fails with the reason.
func TestBarrierBesideWitness(t *testing.T) {
	copies := []string{"n1", "n2"}
	for _, away := range []bool{false, true} {
		v := &fakeVoters{ids: []string{"n1", "n2", "w"}, dead: map[string]bool{"n2": away}}
		hopeless := errors.New("n2 is away")
		b := NewBarrier(7, "n1", v.list, func(ctx context.Context, id string, p map[string]walstream.Position, more int, has func(map[string]walstream.Position)) error {
			if id == "w" {
				t.Error("the witness was asked for a copy")
			}
			return v.request(ctx, id, p, more, has)
		})
		b.DataVoters = func([]string) []string { return copies }
		b.CheckReachable = func(have, _ []string) error {
			if away && !slices.Contains(have, "n2") {
				return hopeless
			}
			return nil
		}
		b.MarkDurable("n1", map[string]walstream.Position{"app": dbtest.At(7, 5)})
		nodes, err := waitBriefly(b, dbtest.At(7, 5), time.Minute)
		if away && !errors.Is(err, hopeless) || !away && (err != nil || !slices.Equal(nodes, copies)) {
			t.Errorf("n2 away %v: synced on %v, %v", away, nodes, err)
		}
	}
}
