package daemon

import (
	"slices"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
)

// The candidate relies on the reported position, so the old primary must not extend the voter's log afterwards.
func TestVoterAcceptsNothingAfterReportingPositions(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l, h := startLife(t, Config{}, Config{})
		voter := h[1].node()
		reported, err := voter.Positions(t.Context(), l.epoch+1, voter.cluster.State().Timeline())
		if err != nil {
			t.Fatal(err)
		}
		l.pass(2 * time.Second)
		if last := voter.shared.TXLog.Last("app"); last != reported["app"] {
			l.fail("the voter reported %s, and then logged %s", reported["app"], last)
		}
	})
}

// A candidate treats a position off the timeline as an empty replica. Reporting one would hide the voter's synced commits.
func TestVoterWithDiscardedTailReportsLastSurvivingCommit(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l, h := startLife(t, Config{}, Config{})
		voter := h[1].node()
		start := voter.shared.TXLog.Last("app")
		l.await("the voter logs another commit", func() bool { return voter.shared.TXLog.Last("app") != start })
		line := voter.cluster.State().Timeline()
		line.Terms = append(slices.Clone(line.Terms), state.Term{Epoch: l.epoch + 1, Start: map[string]state.Position{"app": start}})
		if got, err := voter.Positions(t.Context(), l.epoch+2, line); err != nil || got["app"] != start {
			l.fail("reported %v, %v; want %s", got, err, start)
		}
	})
}
