package daemon

import (
	"errors"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func isReady(h *lifeHost) bool { return h.node() != nil && h.node().readiness.Ready() == nil }

// awaitReady returns in the first moment in which all hosts are ready.
func (l *life) awaitReady(hosts ...*lifeHost) {
	l.t.Helper()
	if !l.catch(l.patience(), func() bool { return !slices.ContainsFunc(hosts, func(h *lifeHost) bool { return !isReady(h) }) }) {
		l.fail("%v do not become ready", hosts)
	}
}

func TestClusterSurvivesItsFirstHostOnceAllAreReady(t *testing.T) {
	t.Parallel()
	for name, join := range map[string]func(*life){
		"in turn": func(l *life) {
			second := l.addHost(Config{})
			l.awaitReady(second)
			third := l.addHost(Config{})
			l.catch(l.patience(), func() bool {
				if !isReady(second) {
					l.fail("the third host's join makes the second one unready")
				}
				return isReady(third)
			})
		},
		"together":      func(l *life) { l.addHost(Config{}); l.addHost(Config{}) },
		"witness last":  func(l *life) { l.awaitReady(l.addHost(Config{})); l.addHost(Config{Witness: true}) },
		"witness first": func(l *life) { l.awaitReady(l.addHost(Config{Witness: true})); l.addHost(Config{}) },
		"archive":       func(l *life) { l.addHost(Config{}) },
	} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			testenv.Extended(t, "starts a cluster")
			l := newLife(t, 20*time.Millisecond)
			if name == "archive" {
				l.useArchive(true)
			}
			first := l.addHost(Config{})
			l.repair()
			join(l)
			l.awaitReady(l.hosts...)
			if voters := first.node().cluster.Voters(); len(voters) != 3 {
				l.fail("all hosts are ready with %d voters", len(voters))
			}
			if last := l.hosts[len(l.hosts)-1]; !last.node().cluster.PresentInTerm() {
				l.fail("%s is ready before it has renewed the primary's lease", last)
			}
			first.crash(true)
			l.await("a successor", func() bool { return l.primary != nil && l.primary != first })
		})
	}
}

// Readiness tells an operator that another host may be stopped, so no time limit ends this wait.
func TestLaggingThirdHostIsNotReadyUntilItVotes(t *testing.T) {
	testenv.Extended(t, "starts a cluster")
	virtualtest.Run(t, func(t *testing.T) {
		l, hosts := startLife(t, Config{})
		primary := hosts[0].node()
		l.awaitReady(hosts...)
		l.afterStep = func() {
			if n, joined := primary.cluster.State().Find("n3"); joined {
				primary.heartbeats.Reset(n.ID)
			}
		}
		third := l.addHost(Config{})
		if l.catch(3*undecidedPatience, func() bool { return isReady(third) }) {
			l.fail("%s is ready with the voters %v", third, primary.cluster.Voters())
		}
		if err := third.node().readiness.Ready(); !errors.Is(err, errAwaitsVote) {
			l.fail("%s is not ready for another reason: %v", third, err)
		}
		l.afterStep = nil
		l.awaitReady(third)
		if voters := primary.cluster.Voters(); len(voters) != 3 {
			l.fail("%s is ready with %d voters", third, len(voters))
		}
	})
}

func TestNodeThatIsNotDueToVoteIsReady(t *testing.T) {
	testenv.Extended(t, "starts a cluster")
	t.Parallel()
	for name, c := range map[string]struct {
		lagging []string
		within  time.Duration
	}{
		"beside a lagging third host": {[]string{"n2"}, undecidedPatience / 2},
		"if no follower keeps up":     {[]string{"n2", "n3"}, 2 * undecidedPatience},
	} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			l, hosts := startLife(t, Config{})
			primary := hosts[0].node()
			l.afterStep = func() {
				for _, name := range c.lagging {
					if n, joined := primary.cluster.State().Find(name); joined {
						primary.heartbeats.Reset(n.ID)
					}
				}
			}
			last := l.addHost(Config{})
			if !l.catch(c.within, func() bool { return isReady(hosts[0]) && isReady(last) }) || !primary.cluster.SoleVoter() {
				l.fail("%s is ready: %t, with the voters %v", last, isReady(last), primary.cluster.Voters())
			}
		})
	}
	virtualtest.RunSub(t, "as a read replica or a spare witness", func(t *testing.T) {
		l, _ := startLife(t, Config{}, Config{})
		l.awaitReady(l.addHost(Config{Nonvoter: true}), l.addHost(Config{Witness: true}))
	})
	virtualtest.RunSub(t, "if it refuses one tenant", func(t *testing.T) {
		l, hosts := startLife(t, Config{})
		l.createDatabase(hosts[0], "shop")
		l.await("the tenant", func() bool { return hosts[0].node().cluster.State().IsRegistered("shop") })
		third := l.prepareHost(Config{})
		testenv.Must(t, os.Mkdir(third.path("shop"), 0o755))
		third.start()
		if !l.catch(2*undecidedPatience, func() bool { return isReady(third) }) || !hosts[0].node().cluster.SoleVoter() {
			l.fail("%s is ready: %t, with the voters %v", third, isReady(third), hosts[0].node().cluster.Voters())
		}
	})
	virtualtest.RunSub(t, "if the archive cannot vote", func(t *testing.T) {
		l := newLife(t, time.Millisecond)
		l.useArchive(true)
		first := l.addHost(Config{})
		l.repair()
		first.readOnlyKey.Store(true)
		l.net.Cut(first.ip, storeIP)
		l.awaitReady(l.addHost(Config{}))
	})
}
