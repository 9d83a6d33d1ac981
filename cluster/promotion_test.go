package cluster_test

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/internal/succession"
	"github.com/lsnode/lsnode/cluster/leasing"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/promote"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/network"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

var errInjected = errors.New("injected failure")

// unreadableData cannot report its positions.
type unreadableData struct{ *memData }

func (unreadableData) Positions(context.Context, uint64, state.Timeline) (map[string]state.Position, error) {
	return nil, errInjected
}

// shortData stops one commit before each target, and reports success.
type shortData struct{ *memData }

func (shortData) Advance(_ context.Context, _ uint64, _ state.Timeline, targets map[string]promote.Target) (map[string]state.Position, error) {
	start := map[string]state.Position{}
	for db, target := range targets {
		start[db] = state.Position{Epoch: target.Position.Epoch, TXID: target.Position.TXID - 1}
	}
	return start, nil
}

func TestNodeWithoutItsCommitsIsNotPromoted(t *testing.T) {
	for want, wrap := range map[string]func(*memData) cluster.Data{
		"request positions": func(m *memData) cluster.Data { return unreadableData{m} },
		"behind":            func(m *memData) cluster.Data { return shortData{m} },
	} {
		virtualtest.RunSub(t, want, func(t *testing.T) {
			w, n := startOne(t)
			before := n.c.State().Primary.Epoch
			n.stop()
			ctx, cancel := context.WithTimeout(network.With(t.Context(), w.net.Start(n.host)), 30*time.Second)
			defer cancel()
			c, err := cluster.Open(ctx, cluster.Config{DataDir: n.dir, Name: n.name, Listen: n.host + ":0", Logger: slog.New(slog.DiscardHandler)})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			if err := c.Run(ctx, wrap(newMemData(c, n.disk, w.referee))); err != nil {
				t.Error(err)
			}
			if err := c.ElectionError(); c.State().Primary.Epoch != before || err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("the primary's epoch was %d and is %d; the election reports %v", before, c.State().Primary.Epoch, err)
			}
		})
	}
}

func TestNoTermStartsWithoutAQuorumOf(t *testing.T) {
	for name, method := range map[string]string{"positions": "cluster.position", "lease grants": "cluster.renew"} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			w := startThree(t)
			old := w.primary()
			epoch := old.c.State().Primary.Epoch
			for _, n := range w.others(old) {
				n.c.Server.Handle(method, func(context.Context, string, []byte) (any, error) { return nil, errInjected })
			}
			old.kill()
			for range 20 {
				time.Sleep(time.Second)
				w.referee.mu.Lock()
				opened := w.referee.openEpoch
				w.referee.mu.Unlock()
				if opened != epoch {
					t.Fatalf("a node has opened its databases in epoch %d", opened)
				}
			}
		})
	}
}

// A rejection carries no positions, so counting it would hide the voter's commits.
func TestRejectedCandidateCampaignsAboveTheVotersPromise(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const promised = 1000
		w := startThree(t)
		old := w.primary()
		var above atomic.Bool
		for _, n := range w.others(old) {
			n.c.Server.Handle("cluster.position", member.Method(func(_ context.Context, _ string, r struct{ Epoch uint64 }) (any, error) {
				if r.Epoch > promised {
					above.Store(true)
					return nil, errInjected
				}
				return map[string]uint64{"promised": promised}, nil
			}))
			n.c.Server.Handle(succession.MethodFenced, func(context.Context, string, []byte) (any, error) {
				t.Error("a candidate without a quorum has declared that the earlier primaries are fenced")
				return nil, errInjected
			})
		}
		old.kill()
		testenv.Eventually(t, "a candidacy above the promise", func() bool {
			if n := w.currentPrimary(); n != nil {
				t.Fatalf("%s is primary", n.name)
			}
			return above.Load()
		})
	})
}

// A node rejects all commits below its promise, so it could not follow a primary in such an epoch.
func TestEpochsRiseAboveANewMembersPromise(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		w, first := startOne(t)
		joiner := w.add("n2", nil)
		if err := os.MkdirAll(joiner.dir, 0o700); err != nil {
			t.Fatal(err)
		}
		voter, err := leasing.OpenVoter(joiner.dir, cluster.TimingLAN().Timing)
		if err == nil {
			err = voter.Ask(t.Context(), 200, 0, true)
		}
		if err != nil {
			t.Fatal(err)
		}
		joiner.start(first.c.Address())
		if epoch := w.primary().c.State().Primary.Epoch; epoch <= 200 {
			t.Errorf("the primary has epoch %d", epoch)
		}
	})
}

func TestMemberCannotStartAnotherCluster(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		_, n := startOne(t)
		ctx, peers := timeoutCtx(t), []string{n.c.Address()}
		_, foundErr := n.c.ElectBootstrapper(ctx, peers, 1)
		for name, err := range map[string]error{"Found": foundErr, "Bootstrap": n.c.Bootstrap(ctx, cluster.Origin{}), "Join": n.c.Join(ctx, peers)} {
			if !errors.Is(err, cluster.ErrNotFresh) {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}

// These commands are safe only after the checks of an election or a membership change.
func TestNodesCannotProposeRolesOrMembers(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		_, n := startOne(t)
		for name, c := range map[string]state.Command{
			"a candidacy":      {Candidacy: &state.Candidacy{Node: n.id}},
			"a promotion":      {Promote: &state.Promote{Node: n.id}},
			"a new member":     {PutNode: &state.Node{ID: "other", Name: "other", Address: "127.0.0.1:1"}},
			"a removal":        {RemoveNode: &state.RemoveNode{ID: n.id}},
			"an archive voter": {MakeVoter: &state.MakeVoter{ID: "archive"}},
		} {
			if err := n.c.Propose(timeoutCtx(t), c); !errors.Is(err, cluster.ErrInvalid) {
				t.Errorf("%s: %v", name, err)
			}
		}
	})
}
