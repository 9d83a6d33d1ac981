package daemon

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/proxy"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// lifeArchiveFailover is the hosts' --archive-failover.
const lifeArchiveFailover = 5 * time.Second

// TestStoreLives takes the store away from some hosts of a cluster with --archive-failover, by revoking their keys or by
// dropping their packets. It takes the flags of [TestRandomLives], makes that test's safety checks, and checks that:
//   - if the primary is affected and an untried host is not, one switchover archives every commit within a bounded time;
//   - otherwise the primary stays;
//   - the archive never has a gap.
func TestStoreLives(t *testing.T) {
	t.Parallel()
	count := testenv.ByTier[uint64](1, 4, 200)
	if *lifeCount > 0 {
		count = *lifeCount
	}
	for seed := *lifeSeed; seed < *lifeSeed+count; seed++ {
		virtualtest.RunSub(t, fmt.Sprint("seed=", seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 2))
			l := newStoreLife(t, r, draw(r, 2, 3, 3, 4), func(*life) {})
			for range 2 {
				l.storeOutage()
			}
			l.audit()
			if l.logged("no longer in the log") {
				l.fail("the archive has a gap")
			}
		})
	}
}

type storeLife struct {
	*slipLife
	tried []*lifeHost // they have handed over, and a life is too short for them to be tried again
}

// newStoreLife starts a cluster in which some hosts inherit the archive.
func newStoreLife(t *testing.T, r *rand.Rand, size int, configure func(*life)) *storeLife {
	testenv.Extended(t, "starts real nodes")
	trip := draw[time.Duration](r, 1, 5, 40) * time.Millisecond
	l := &storeLife{slipLife: &slipLife{randomLife: randomLife{life: newLife(t, trip), rand: r}}}
	votes := size == 2 && l.chance(30)
	l.useArchive(votes)
	l.base.ArchiveFailover = lifeArchiveFailover
	configure(l.life)
	l.addHost(Config{})
	l.repair()
	for len(l.hosts) < size {
		l.add(votes || l.chance(50))
	}
	l.repair()
	l.checkArchiving()
	return l
}

func (l *storeLife) storeOutage() {
	old := l.primary
	affected := l.where(func(h *lifeHost) bool { return l.chance(25) || h == old && l.chance(85) })
	for _, h := range affected {
		if l.chance(60) {
			l.note("%s loses its key", h)
			h.readOnlyKey.Store(true)
		} else {
			l.note("%s is cut off from the store", h)
			l.net.Cut(h.ip, storeIP)
		}
	}
	able := l.where(func(h *lifeHost) bool {
		return !slices.Contains(affected, h) && !slices.Contains(l.tried, h) && (len(l.hosts) == 2 || slices.Contains(l.voters, h.id))
	})
	if slices.Contains(affected, old) && len(able) > 0 {
		l.checkFailsOver()
	} else {
		l.checkCalm(25 * time.Second)
	}
	epoch := l.epoch
	for _, h := range affected {
		h.readOnlyKey.Store(false)
	}
	l.repair()
	l.checkArchiving()
	if l.epoch != epoch {
		l.fail("the primary moved when the store returned")
	}
}

// checkFailsOver waits for exactly one archive failover, after which backups continue.
func (l *storeLife) checkFailsOver() {
	old := l.primary
	before := len(old.node().cluster.State().Failovers)
	l.checkCalm(lifeArchiveFailover - time.Second)
	l.catch(80*time.Second, func() bool { return l.primary != old })
	l.checkArchiving()
	l.checkCalm(2 * lifeArchiveFailover)
	var causes []state.Cause
	for _, f := range l.primary.node().cluster.State().Failovers[before:] {
		causes = append(causes, f.Cause)
	}
	if !slices.Equal(causes, []state.Cause{state.CauseArchive}) {
		l.fail("causes of the new terms = %v, want one archive failover", causes)
	}
	l.tried = append(l.tried, old)
}

func TestArchiveFailoverKeepsThePrimary(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "starts a cluster for each exception")
	revoke := func(l *storeLife) { l.primary.readOnlyKey.Store(true) }
	revokeAfter := func(change func(*Config)) func(*storeLife) {
		return func(l *storeLife) {
			l.restartWith(l.hosts[1], change)
			l.repair()
			revoke(l)
		}
	}
	withProxy := func(l *life) { l.base.Proxies = []proxy.Route{{Listen: ":8080", Target: applicationAddress}} }
	for name, c := range map[string]struct {
		configure func(*life)
		fault     func(*storeLife)
		logged    string
	}{
		"without the flag": {configure: func(l *life) { l.base.ArchiveFailover = 0 }, fault: revoke},
		"the store fails for all": {logged: "stays primary", fault: func(l *storeLife) {
			l.archive.Inject(store.Fault{Kind: store.KindPut, Err: store.ErrDenied})
		}},
		"uploads are slow": {logged: "still accepts some writes", fault: func(l *storeLife) {
			l.archive.Inject(store.Fault{Kind: store.KindPut, Key: "app/*/*/*", Delay: 3 * lifeArchiveFailover})
		}},
		"one database fails": {logged: "legal hold", fault: func(l *storeLife) {
			l.archive.Inject(store.Fault{Kind: store.KindPut, Key: "app/*/*/*", Err: errors.New("legal hold")})
		}},
		"failover is paused": {fault: func(l *storeLife) {
			n := l.primary.node()
			l.await("the pause", l.background(func(ctx context.Context) { _ = n.cluster.Pause(ctx) }))
			revoke(l)
		}},
		"the other host lacks --proxy": {withProxy, revokeAfter(func(c *Config) { c.Proxies = nil }), "lacks the primary's --proxy"},
		"its application is down":      {withProxy, revoke, "its application does not respond"},
		"it has no archive": {logged: "this node has no archive",
			fault: revokeAfter(func(c *Config) { forgetArchive(c); c.NoArchive = true })},
		"its archive lacks the last upload": {logged: "it lacks app/", fault: func(l *storeLife) {
			revoke(l)
			l.pass(time.Second)
			testenv.Must(l.t, l.archive.Delete(l.t.Context(), l.term.Archiver.At(0).Newest()))
		}},
	} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			l := newStoreLife(t, rand.New(rand.NewPCG(1, 2)), 2, func(l *life) {
				*l.base.ArchiveVotes = false
				if c.configure != nil {
					c.configure(l)
				}
			})
			c.fault(l)
			l.checkCalm(20 * time.Second)
			if !l.logged(c.logged) {
				l.fail("the log lacks %q", c.logged)
			}
		})
	}
}

func TestSuccessorNeedsThePrimarysFlags(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		n := newSlipLife(t, 1).primary.node()
		for _, flag := range []string{"proxy", "exec", "exec-primary", "on-promote"} {
			_, err := n.handleTestSuccessor(t.Context(), "", successorTest{Flags: []string{flag}})
			if !strings.Contains(fmt.Sprint(err), "--"+flag) {
				t.Errorf("without --%s, the test returned %v, want a refusal that names the flag", flag, err)
			}
		}
	})
}

func TestSuccessorMustRunThePrimarysApplication(t *testing.T) {
	if got := successorFlags(Config{Exec: "app"}); !slices.Equal(got, []string{"exec"}) {
		t.Errorf("successorFlags() with --exec = %q, want only exec", got)
	}
}

func TestUploadOutweighsAWriteTestThatTimesOut(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l := newSlipLife(t, 1)
		l.checkArchiving()
		l.archive.Inject(store.Fault{Kind: store.KindPut, Key: "lsnode-check-*", Delay: time.Hour})
		archives := l.primary.node().archives()
		var err error
		done := l.background(func(ctx context.Context) {
			ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
			defer cancel()
			err = archives.AccessError(ctx)
		})
		l.checkArchiving()
		l.await("the write test", done)
		if err != nil {
			l.fail("AccessError() = %v, want nil while uploads succeed", err)
		}
	})
}

// checkSuccessor waits until the first host has a successor, and checks which host that is.
func (l *life) checkSuccessor(want *lifeHost) {
	l.t.Helper()
	l.await("a successor", func() bool { return l.primary != nil && l.primary != l.hosts[0] })
	if l.primary != want {
		l.fail("%s is primary, want %s", l.primary, want)
	}
}

func TestArchivingDoesNotElectAHostWithoutTheProxy(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l := newSlipLife(t, 1)
		l.addHost(Config{})
		l.base.Proxies = []proxy.Route{{Listen: ":8080", Target: applicationAddress}}
		preferred := l.addHost(Config{Priority: 9})
		preferred.readOnlyKey.Store(true)
		l.settle()
		l.awaitAll("n3 cannot archive", func(st api.Status) bool { return st.Settings != nil && len(st.Settings.CannotArchive) == 1 })
		l.hosts[0].crash(true)
		l.checkSuccessor(preferred)
	})
}

func TestArchivingDoesNotElectAHostWhoseApplicationIsDown(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l := newSlipLife(t, 1)
		listener, err := l.net.Start("127.0.3.1").Listen(t.Context(), net.ListenConfig{}, applicationAddress)
		testenv.Must(t, err)
		application := &http.Server{}
		go application.Serve(listener)
		defer application.Close()
		l.base.Proxies = []proxy.Route{{Listen: ":8080", Target: "127.0.3.1:3001"}}
		l.restartWith(l.hosts[0], func(c *Config) { c.Proxies = l.base.Proxies })
		l.addHost(Config{})
		l.base.Proxies = []proxy.Route{{Listen: ":8080", Target: applicationAddress}}
		preferred := l.addHost(Config{Priority: 9})
		preferred.readOnlyKey.Store(true)
		l.settle()
		l.awaitAll("n3 cannot archive", func(st api.Status) bool { return st.Settings != nil && len(st.Settings.CannotArchive) == 1 })
		l.pass(8 * time.Second) // until n3 has the result of n2's check
		l.hosts[0].crash(true)
		l.checkSuccessor(preferred)
	})
}

func TestSwitchoverPrefersTheProxyToTheArchive(t *testing.T) {
	testenv.Extended(t, "starts a cluster")
	virtualtest.Run(t, func(t *testing.T) {
		l := newSlipLife(t, 1)
		l.addHost(Config{})
		l.base.Proxies = []proxy.Route{{Listen: ":8080", Target: applicationAddress}}
		preferred := l.addHost(Config{Priority: 9})
		l.settle()
		l.restartWith(preferred, func(c *Config) { forgetArchive(c); c.NoArchive = true })
		l.settle()
		l.pass(5 * time.Second) // until the primary has the new report
		l.hosts[0].terminate()
		l.checkSuccessor(preferred)
	})
}

func TestFormerPrimaryDoesNotYieldToHostsWithoutTheProxy(t *testing.T) {
	testenv.Extended(t, "starts a cluster")
	virtualtest.Run(t, func(t *testing.T) {
		l := newSlipLife(t, 1)
		old := l.hosts[0]
		l.restartWith(old, func(c *Config) {
			forgetArchive(c)
			c.NoArchive = true
			c.Proxies = []proxy.Route{{Listen: ":8080", Target: applicationAddress}}
		})
		others := []*lifeHost{l.addHost(Config{}), l.addHost(Config{})}
		l.await("three voters", func() bool { return len(l.voters) == 3 })
		l.pass(5 * time.Second) // until the primary has their reports
		for _, h := range others {
			h.crash(true)
		}
		n := old.node()
		l.await("the term's end", func() bool { return n.roles.Session() == nil })
		if !n.settings.ClusterArchives() {
			l.fail("%s does not know the other hosts' archive", old)
		}
		if got := n.settings.CannotArchive(); len(got) > 0 {
			l.fail("CannotArchive() = %q, want no member", got)
		}
	})
}

func TestCrashElectsAHostThatCanArchive(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l := newSlipLife(t, 1)
		able := l.addHost(Config{})
		l.addHost(Config{Priority: 9}).readOnlyKey.Store(true)
		l.settle()
		l.awaitAll("n3 cannot archive", func(st api.Status) bool { return st.Settings != nil && len(st.Settings.CannotArchive) == 1 })
		l.hosts[0].crash(true)
		l.checkSuccessor(able)
	})
}

func TestCrashDoesNotPreferAHostWithArchiveOff(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l := newSlipLife(t, 1)
		optedOut, preferred := l.addHost(Config{}), l.addHost(Config{Priority: 9})
		preferred.readOnlyKey.Store(true)
		l.settle()
		l.restartWith(optedOut, func(c *Config) { forgetArchive(c); c.NoArchive = true })
		l.settle()
		l.awaitAll("n3 cannot archive", func(st api.Status) bool { return st.Settings != nil && len(st.Settings.CannotArchive) == 1 })
		l.hosts[0].crash(true)
		l.checkSuccessor(preferred)
	})
}
