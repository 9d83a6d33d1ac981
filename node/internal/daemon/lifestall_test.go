package daemon

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// stallDelay is how long docs/reference/monitoring.md allows for noticing stalled replication.
const stallDelay = 30 * time.Second

// dropLarge lets only small packets reach some hosts, and makes a commit that needs large ones.
func (l *life) dropLarge(victims ...*lifeHost) {
	l.note("large packets to %v are dropped", victims)
	for _, to := range victims {
		for _, from := range l.hosts {
			l.net.DropLarge(from.ip, to.ip, 8500)
		}
	}
	l.execute("CREATE TABLE large AS SELECT randomblob(200000)")
}

// blackHole keeps large packets from one follower.
func (l *answerLife) blackHole() {
	if h := draw(l.rand, l.where(func(h *lifeHost) bool { return h != l.primary })...); l.hasPrimary() {
		l.dropLarge(h)
		l.pass(stallDelay - statusDelay)
	}
}

// checkFaultsReported checks the result of a health check against the files and processes, once a fault has lasted for
// the documented delay. The check must fail if a host other than a read replica is down or lacks an old commit.
func (l *answerLife) checkFaultsReported(st api.Status) {
	app := l.databases[0]
	due := app.last()
	for due != nil && time.Since(due.at) < stallDelay-time.Second {
		due = due.parent
	}
	for _, h := range l.where(func(h *lifeHost) bool { return !h.cfg.Nonvoter }) {
		stale := due != nil && app.seen[h] != nil && !app.seen[h].includes(due)
		if (stale || !h.running()) && !slices.ContainsFunc(st.Problems, mayStopBackups) {
			l.examiner.wrong("no problems", "%s is down or lacks old commits, and %s reports no problem", h, st.Node)
		}
	}
}

// toleranceLowered reports whether fewer hosts may fail than the cluster's configuration allows.
func toleranceLowered(st api.Status) bool {
	nodes, vote := slices.Clone(st.Nodes), st.Archive.Vote
	for i, n := range nodes {
		nodes[i] = api.Node{Voter: n.Voter, NoPromote: n.NoPromote, Alive: true}
	}
	if vote != nil && vote.State == api.VoteUnreachable {
		vote = &api.ArchiveVote{State: api.VoteReady}
	}
	return st.Paused == nil && st.Voters.MayFail < api.CountVoters(nodes, vote).MayFail
}

// checkTolerance checks that a fault which has lowered may_fail for the documented delay fails the health check.
func (e *examiner) checkTolerance(h *lifeHost, st api.Status) {
	n, fact := h.node(), h.cfg.Name+" has no lasting fault to check"
	if e.recently(h.cfg.Name+" is down") || !toleranceLowered(st) {
		e.lastTrue[fact] = time.Now()
	}
	if n == nil || e.recently(fact) {
		return
	}
	e.lastTrue[fact] = time.Now()
	e.ask(6*time.Second, func(ctx context.Context) { st = n.overviews.ClusterStatus(ctx, 5*time.Second) }, func() {
		if toleranceLowered(st) && !slices.ContainsFunc(st.Problems, mayStopBackups) {
			e.wrong("may fail", "%s reports no problem, but only %d hosts may fail: %s", h, st.Voters.MayFail, st.Voters.Note)
		}
	})
}

// Behind an MTU black hole, connections and heartbeats work. Every node reports the stall for as long as it lasts.
func TestStalledReplicationFailsTheHealthCheck(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		others            []Config
		victims, problems int // the victims are the last hosts
		mayFail           int
	}{
		"one of three voters": {[]Config{{}, {}}, 1, 1, 0},
		"both followers":      {[]Config{{}, {}}, 2, 2, 0},
		"second of two hosts": {[]Config{{}}, 1, 1, 0},
		"read replica":        {[]Config{{}, {}, {Nonvoter: true}}, 1, 0, 1},
	} {
		if name != "one of three voters" && !testenv.Long() {
			continue
		}
		virtualtest.RunSub(t, name, func(t *testing.T) {
			l, hosts := startLife(t, c.others...)
			l.awaitProblems()
			l.readOnly = true
			l.dropLarge(hosts[len(hosts)-c.victims:]...)
			time.Sleep(stallDelay)
			for range 20 {
				for _, h := range hosts {
					st := h.node().overviews.ClusterStatus(t.Context(), time.Second)
					if len(st.Problems) != c.problems || st.Voters.MayFail != c.mayFail {
						l.fail("%s reports %+v, and that %d hosts may fail", h, st.Problems, st.Voters.MayFail)
					}
				}
				time.Sleep(3 * time.Second)
			}
			l.readOnly = false
			l.repair()
			l.awaitProblems()
		})
	}
}

// Over a slow link, an import, a VACUUM and a join each keep a host behind for longer than a stall takes to be reported.
func TestSlowTransferIsNoProblem(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	virtualtest.Run(t, func(t *testing.T) {
		l, _ := startLife(t, Config{})
		l.awaitProblems()
		l.readOnly = true
		for _, link := range [][2]string{{"1", "2"}, {"1", "3"}, {"2", "3"}} {
			l.net.Throttle("127.0.1."+link[0], "127.0.1."+link[1], 100_000)
		}
		for _, work := range []func(){
			func() { l.execute("CREATE TABLE large AS SELECT randomblob(4500000)") },
			func() { l.execute("DROP TABLE large; CREATE TABLE other AS SELECT randomblob(4500000); VACUUM") },
			func() { l.addHost(Config{}) },
		} {
			work()
			time.Sleep(5 * time.Second)
			began, slow := time.Now(), l.hosts[len(l.hosts)-1].node()
			for slow.shared.TXLog.Last("app") != l.primary.node().shared.TXLog.Last("app") {
				if found := l.problems(l.primary); len(found) > 0 || time.Since(began) > 5*time.Minute {
					l.fail("after %v the problems are %+v", time.Since(began), found)
				}
				time.Sleep(time.Second)
			}
			if time.Since(began) < stallDelay {
				l.fail("the transfer was too fast to prove anything")
			}
		}
	})
}

func TestReadReplicaCountsTheVotingArchive(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l := startArchiving(t, true, Config{})
		base := l.base
		forgetArchive(&l.base)
		replica := l.addHost(Config{Nonvoter: true})
		l.base = base
		l.repair()
		mayFail := func() int { return replica.node().overviews.ClusterStatus(t.Context(), time.Second).Voters.MayFail }
		l.await("one host may fail", func() bool { return mayFail() == 1 })
		l.net.Cut(l.primary.ip, storeIP)
		l.await("no host may fail", func() bool { return mayFail() == 0 })
	})
}

// The survivor of two hosts still names the dead primary for some seconds.
func TestNewServerBesideSurvivorIsToldToRecover(t *testing.T) {
	testenv.Extended(t, "starts real nodes")
	virtualtest.Run(t, func(t *testing.T) {
		l := &answerLife{&randomLife{life: newLife(t, time.Millisecond)}}
		l.examine(1)
		l.useArchive(false)
		for range 2 {
			l.addHost(Config{})
			l.repair()
		}
		l.pass(15 * time.Second) // until the archive lists both hosts
		l.primary.crash(false)
		l.pass(time.Second)
		if l.startRecovery() {
			l.fail("the new server has taken the archive")
		}
		l.addHost(Config{})
		l.pass(health.RecoverAfter)
		l.await("the joining node repeats the advice", func() bool {
			l.log.mu.Lock()
			defer l.log.mu.Unlock()
			return strings.Contains(l.log.text.String(), "stop n2 and run lsnode recover there")
		})
	})
}

// A voter that has lost its link to the primary is fenced, although the other nodes still hear from it.
func TestCutOffVoterIsNotShownAsFollower(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l, h := startLife(t, Config{}, Config{})
		l.cut(h[1:2], h[2:])
		l.cut(h[2:], h[1:2])
		l.await("a switchover", l.background(func(ctx context.Context) { _ = h[0].node().Switchover(ctx, "n3") }))
		l.awaitWriteOn(h[2])
		l.pass(15 * time.Second)
		roles := h[0].node().roles
		if got := roles.MemberRole(h[1].node().cluster.Self(), roles.Primary()); got != api.RoleUnknown {
			l.fail("%s shows %s as %s", h[0], h[1], got)
		}
	})
}

// A voter that has missed a switchover, and cannot reach the successor, still announces that it is a follower.
func TestVoterThatMissedThePromotionIsNotShownAsFollower(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l, h := startLife(t, Config{}, Config{})
		others := []*lifeHost{h[0], h[2]}
		l.cut(h[1:2], others)
		l.cut(others, h[1:2])
		l.await("a switchover", l.background(func(ctx context.Context) { _ = h[0].node().Switchover(ctx, "n3") }))
		l.awaitWriteOn(h[2])
		l.pass(15 * time.Second)
		l.net.Heal()
		l.cut(h[1:2], h[2:])
		l.cut(h[2:], h[1:2])
		roles := h[0].node().roles
		l.await("the former primary hears from the voter", func() bool { return roles.Cluster.Alive(h[1].id) })
		if got := roles.MemberRole(h[1].id, roles.Primary()); got != api.RoleUnknown {
			l.fail("%s shows %s as %s", h[0], h[1], got)
		}
	})
}

// Members do not count as down for some seconds after a join. Waiting for a primary must not use up that time.
func TestHostThatWaitedToJoinCallsNoUnheardMemberDown(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l, h := startLife(t, Config{Nonvoter: true})
		h[0].crash(true)
		h[1].crash(true)
		late := l.addHost(Config{})
		l.pass(15 * time.Second)
		h[0].start()
		l.await("the host has joined", func() bool { return late.node() != nil && late.node().roles.Primary() != "" })
		if got := late.node().roles.Unheard(); !slices.Contains(got, h[1].cfg.Name) {
			l.fail("%s has not heard of %v, want %s among them", late, got, h[1])
		}
	})
}
