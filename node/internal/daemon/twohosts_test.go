package daemon

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// newPair returns two hosts without a third vote, of which the first is primary.
func newPair(t *testing.T, roundTrip time.Duration) (l *life, first, second *lifeHost) {
	testenv.Extended(t, "starts real nodes")
	l = newLife(t, roundTrip)
	first, second = l.addHost(Config{}), l.addHost(Config{})
	l.repair()
	return l, first, second
}

// switchOver requests a switchover on a host, and returns as soon as the request does.
func (l *life) switchOver(on *lifeHost, to string) (err error) {
	n := on.node()
	if !l.catch(l.patience(), l.background(func(ctx context.Context) { err = n.Switchover(ctx, to) })) {
		l.fail("the switchover does not return")
	}
	return err
}

func (l *life) awaitWriteOn(h *lifeHost) {
	app := l.databases[0]
	before := app.last()
	l.await(fmt.Sprint("a write on ", h), func() bool { return l.primary == h && app.last() != before })
}

// The old primary may lose power as soon as the switchover has returned.
func TestTwoHostsSwitchOver(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l, first, second := newPair(t, 20*time.Millisecond)
		for _, turn := range []struct {
			on, from, to *lifeHost
			name         string
		}{{first, first, second, "n2"}, {first, second, first, "n1"}, {second, first, second, ""}} {
			if err := l.switchOver(turn.on, turn.name); err != nil {
				l.fail("on %s to %q: %v", turn.on, turn.name, err)
			}
			if voters := turn.to.node().cluster.Voters(); !slices.Equal(voters, []string{turn.to.id}) {
				l.fail("the voters are %q", voters)
			}
			turn.from.crash(true)
			l.pass(4 * time.Second)
			l.awaitWriteOn(turn.to)
			l.repair()
		}
		l.audit()
	})
}

// A host that has just fallen silent must not get the vote, because the primary would then lose its majority.
func TestTwoHostsKeepVoteFromDeadHost(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l, first, second := newPair(t, time.Millisecond)
		l.readOnly = true // an idle host still counts as caught up for a moment
		l.pass(2 * time.Second)
		term := l.term
		l.net.Cut(first.ip, second.ip)
		l.net.Cut(second.ip, first.ip)
		if err := l.switchOver(first, ""); err == nil || errors.Is(err, api.ErrNoPrimary) {
			l.fail("switch over: %v", err)
		}
		l.readOnly = false
		if l.awaitWriteOn(first); l.term != term {
			l.fail("the term has ended")
		}
	})
}

// Either host crashes at some instant of a switchover. The oracle checks that there is one writer and that no synced
// commit is lost. A survivor that is the sole voter must serve, and both must once the other host is back.
func TestTwoHostsSurviveCrashDuringSwitchover(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	instants := 6
	if os.Getenv("LSNODE_LONG") == "1" {
		instants = 60
	}
	for i := range 2 * instants {
		victim, instant := i%2, i/2
		virtualtest.RunSub(t, fmt.Sprintf("n%d at %d of %d", victim+1, instant, instants), func(t *testing.T) {
			l, first, second := newPair(t, 20*time.Millisecond)
			began := time.Now()
			if err := l.switchOver(first, "n2"); err != nil {
				l.fail("switch over: %v", err)
			}
			after := time.Since(began) * time.Duration(2*instant+1) / time.Duration(2*instants)
			l.repair()

			n, began := second.node(), time.Now()
			done := l.background(func(ctx context.Context) { _ = n.Switchover(ctx, "n1") })
			l.catch(l.patience(), func() bool { return time.Since(began) >= after })
			t.Logf("after %v: n2 is %s with %d voters, n1 is %s with %d", after, n.cluster.Role(), len(n.cluster.Voters()),
				first.node().cluster.Role(), len(first.node().cluster.Voters()))
			l.hosts[victim].crash(true)
			l.pass(4 * time.Second)
			if survivor := l.hosts[1-victim]; survivor.node().cluster.SoleVoter() {
				l.awaitWriteOn(survivor)
			}
			l.await("the request ends", done)
			l.repair()
			l.await("one voter", func() bool { return l.primary != nil && len(l.voters) == 1 })
			l.audit()
		})
	}
}

func TestStoppingPrimaryPrefersHostThatCanArchive(t *testing.T) {
	for unable := 1; unable <= 2; unable++ {
		t.Run(fmt.Sprint("n", unable+1), func(t *testing.T) {
			virtualtest.Run(t, func(t *testing.T) {
				l := newSlipLife(t, 1)
				l.add(false)
				l.add(false)
				first, able := l.hosts[0], l.hosts[3-unable]
				l.hosts[unable].readOnlyKey.Store(true)
				l.repair()
				l.awaitAll("one host cannot archive", func(st api.Status) bool {
					return st.Settings != nil && len(st.Settings.CannotArchive) == 1
				})
				first.terminate()
				l.await("a successor", func() bool { return l.primary != nil && l.primary != first })
				if l.primary != able {
					l.fail("%s took over", l.primary)
				}
			})
		})
	}
}
