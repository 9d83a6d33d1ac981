package daemon

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/handover"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// wantStopError stops a host, and checks that its error contains each of the given texts.
func (l *plannedLife) wantStopError(h *lifeHost, texts ...string) {
	err := l.stopAndWait(h)
	for _, text := range texts {
		if err == nil || !strings.Contains(err.Error(), text) {
			l.fail("%s exited with error %v, want %q", h, err, text)
		}
	}
}

func TestStopWithoutASuccessorReportsWhatItLeaves(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	t.Parallel()
	for name, c := range map[string]struct {
		hinder func(*plannedLife)
		want   []string
	}{
		"the archive hangs": {(*plannedLife).toggleStore, []string{"hand over before stopping", "commits of app are not archived"}},
		"a transaction stays open": {func(l *plannedLife) { l.readOnly = true; l.commitLater(time.Minute) },
			[]string{"cannot confirm that other nodes have the last commits"}},
	} {
		t.Run(name, func(t *testing.T) {
			runPlanned(t, "auto", []Config{{}, {NoPromote: true}, {NoPromote: true}}, func(l *plannedLife) {
				c.hinder(l)
				l.pass(time.Second)
				l.wantStopError(l.hosts[0], c.want...)
				l.readOnly, l.writtenAt = false, time.Time{}
			})
		})
	}
}

// Applications write to a sole voter's files in its absence, and only a primary archives those commits.
func TestSoleVoterThatCannotBecomePrimaryFailsItsStop(t *testing.T) {
	runPlanned(t, "auto", make([]Config, 1), func(l *plannedLife) {
		h := l.hosts[0]
		_ = l.stopAndWait(h) // observe checks the error
		h.cfg.NoPromote, l.hindered = true, time.Now().Add(time.Hour)
		h.start()
		l.pass(time.Second)
		l.wantStopError(h, "has not become primary")
		h.cfg.NoPromote = false
	})
}

func TestHandoverNeedsTheSuccessorsLastWord(t *testing.T) {
	runPlanned(t, "auto", make([]Config, 3), func(l *plannedLife) {
		old, target := l.primary, l.hosts[1].node()
		target.cluster.Server.Handle(handover.MethodTakeOver, member.Method(func(_ context.Context, _ string, r handover.TakeOverRequest) (none member.Empty, _ error) {
			if r.Epoch != 0 { // The writers are blocked by now.
				return none, errors.New("shutting down")
			}
			return none, nil
		}))
		var err error
		l.await("a switchover", l.background(func(ctx context.Context) { err = old.node().Switchover(ctx, target.cfg.Name) }))
		if l.pass(2 * time.Second); err == nil || l.primary != old { // observe checks that writes continue
			l.fail("the switchover returned %v, and %s is primary", err, l.primary)
		}
		target.handover.Handle(target.cluster.Server)
	})
}

// A successor could not be elected, so the old primary must keep its role and archive its commits.
func TestNoHandoverWithoutAQuorum(t *testing.T) {
	runPlanned(t, "wan", make([]Config, 5), func(l *plannedLife) {
		for _, h := range l.hosts[2:] {
			_ = l.stopAndWait(h) // observe checks the error
		}
		var err error
		l.await("a handover", l.background(func(ctx context.Context) { err = l.hosts[0].node().Handover(ctx, l.hosts[1].id) }))
		if !errors.Is(err, handover.ErrNoMajority) {
			l.fail("the handover returned %v", err)
		}
	})
}

func TestWaitFailsForACommitThatTheSuccessorLacks(t *testing.T) {
	runPlanned(t, "auto", make([]Config, 1), func(l *plannedLife) {
		h, lost := l.hosts[0], walstream.Position{Epoch: walstream.Epoch(l.epoch), TXID: 1 << 40}
		_ = l.stopAndWait(h) // observe checks the error
		l.repair()
		var err error
		l.await("a response", l.background(func(ctx context.Context) { err = h.node().roles.WaitVisible(ctx, "app", lost) }))
		if !errors.Is(err, api.ErrLineLost) {
			l.fail("the wait returned %v", err)
		}
	})
}
