package cluster

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/leasing"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
)

// emptyData is the Data of a node without databases. It supports only the methods that a vote needs.
type emptyData struct{ Data }

func (emptyData) NoPromote() bool { return false }

func (emptyData) DiskFull() bool { return false }

func (emptyData) Positions(context.Context, uint64, state.Timeline) (map[string]state.Position, error) {
	return nil, nil
}

func TestVoteAndLeaseExcludeEachOther(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c, err := Open(t.Context(), Config{DataDir: t.TempDir(), Name: "n1", Timing: TimingLAN()})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		length := TimingLAN().Lease
		vote := func(epoch uint64, within time.Duration) error {
			ctx, cancel := context.WithTimeout(t.Context(), within)
			defer cancel()
			_, err := c.answerPosition(ctx, positionRequest{Epoch: epoch, Timeline: state.Timeline{Terms: []state.Term{{Epoch: 1}}}}, false)
			return err
		}
		c.setData(emptyData{})
		time.Sleep(time.Minute) // A voter that has just started assumes that it has granted a lease.

		if _, err := c.grant(renewRequest{Epoch: 1, Lease: length}); err != nil {
			t.Fatal(err)
		}
		if err := vote(3, length/2); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("vote during a granted lease: %v", err)
		}
		if err := vote(3, time.Minute); err != nil {
			t.Fatal(err)
		}
		if _, err := c.answerPosition(t.Context(), positionRequest{Epoch: 2}, false); err == nil || c.PresentIn(2) {
			t.Errorf("a rejected candidacy counts as presence: %v", err)
		}
		_, remote := c.grant(renewRequest{Epoch: 1, Lease: length})
		_, own := c.renew(1)(t.Context(), c.Self(), length)
		for name, err := range map[string]error{"another node's lease": remote, "its own lease": own, "a vote": vote(2, time.Minute)} {
			if !errors.Is(err, leasing.ErrPromised) {
				t.Errorf("%s in an earlier epoch: %v", name, err)
			}
		}
	})
}
