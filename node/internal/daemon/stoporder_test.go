package daemon

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// runPlanned runs a script with the checks of [TestPlannedLives], on a healthy cluster whose first host is primary.
func runPlanned(t *testing.T, timing string, hosts []Config, script func(*plannedLife)) {
	virtualtest.Run(t, func(t *testing.T) {
		l := newPlannedLife(t, rand.New(rand.NewPCG(1, 1)), time.Millisecond)
		l.base.Timing = timing
		l.useArchive(false)
		for _, flags := range hosts {
			l.addHost(flags)
			l.repair()
		}
		l.pass(2 * time.Second)
		script(l)
		l.finish()
	})
}

// stopAndWait stops a host and returns the node's error.
func (l *plannedLife) stopAndWait(h *lifeHost) error {
	run := l.run(h)
	run.signalled = time.Now()
	h.terminate()
	h.awaitExit()
	return run.err
}

func TestVoterThatEndsTheQuorumWaitsForTheTail(t *testing.T) {
	runPlanned(t, "auto", make([]Config, 3), func(l *plannedLife) {
		app := l.databases[0]
		for _, h := range []*lifeHost{l.hosts[1], l.hosts[2], l.hosts[0]} {
			if err := l.stopAndWait(h); err != nil {
				l.fail("%s: %v", h, err)
			}
			l.pass(5 * time.Second)
		}
		if l.checkArchive(app) != app.last() {
			l.fail("the archive lacks the last commit")
		}
		l.hosts[1].start() // finish checks that these two have all commits
		l.hosts[2].start()
		l.pass(10 * time.Second)
	})
}

func TestHeldWritersContinueWithoutAnElection(t *testing.T) {
	runPlanned(t, "wan", make([]Config, 3), func(l *plannedLife) {
		app, epoch := l.databases[0], l.epoch
		_, _ = l.stopAndWait(l.hosts[1]), l.stopAndWait(l.hosts[2]) // observe checks the errors
		last := app.last()
		if l.pass(300 * time.Millisecond); app.last() != last {
			l.fail("a write was accepted without a quorum")
		}
		l.hosts[2].start()
		if l.pass(time.Second); app.last() == last || l.epoch != epoch {
			l.fail("writes have not resumed in epoch %d", epoch)
		}
	})
}

func TestUndeliveredCommitsFailEveryStop(t *testing.T) {
	runPlanned(t, "auto", []Config{{}, {}, {Witness: true}}, func(l *plannedLife) {
		first := l.hosts[0]
		_ = l.stopAndWait(l.hosts[1]) // observe checks the error
		l.pass(time.Second)
		_ = l.stopAndWait(l.hosts[2])
		l.pass(5 * time.Second)
		for range 2 {
			if err := l.stopAndWait(first); err == nil || !strings.Contains(err.Error(), "commits of app are only on this node") {
				l.fail("the former primary exited with: %v", err)
			}
			first.start()
			l.pass(time.Second)
		}
		l.repair()
		if err := l.stopAndWait(first); err != nil {
			l.fail("after the delivery, it exited with: %v", err)
		}
	})
}

func TestOpenTransactionBlocksNoOtherTenantInAStop(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	runPlanned(t, "auto", make([]Config, 3), func(l *plannedLife) {
		l.create()
		l.await("the tenant is adopted", l.databases[1].live)
		l.repair()
		l.openTransaction()
		l.txnUntil = time.Now().Add(12 * time.Second)
		if err := l.stopAndWait(l.primary); err != nil || l.primary == nil {
			l.fail("no handover after the transaction: %v", err)
		}
	})
}

// commitLater commits a transaction on the primary after it has been open for the given time.
func (l *plannedLife) commitLater(d time.Duration) {
	db := l.connect(l.primary.path("app"), "rw")
	db.SetMaxOpenConns(1)
	_, err := db.Exec("BEGIN IMMEDIATE; CREATE TABLE late(v)")
	testenv.Must(l.t, err)
	l.endTxn, l.txnUntil = func() {
		_, err := db.Exec("COMMIT")
		testenv.Must(l.t, errors.Join(err, db.Close()))
	}, time.Now().Add(d)
}

func TestLongTransactionIsKeptOrReported(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	t.Parallel()
	for name, c := range map[string]struct {
		hosts []Config
		order []int
		open  time.Duration
		kept  bool
	}{
		"no successor":          {[]Config{{}, {NoPromote: true}, {NoPromote: true}}, []int{0}, 13 * time.Second, true},
		"the quorum ends":       {make([]Config, 3), []int{2, 1, 0}, 9 * time.Second, true},
		"it outlasts the voter": {make([]Config, 3), []int{2, 1, 0}, 34 * time.Second, false},
	} {
		t.Run(name, func(t *testing.T) {
			runPlanned(t, "auto", c.hosts, func(l *plannedLife) {
				l.readOnly = true // the transaction would look like a pause
				l.commitLater(c.open)
				var errs error
				for _, i := range c.order {
					errs = errors.Join(errs, l.stopAndWait(l.hosts[i]))
					l.pass(8 * time.Second)
				}
				l.readOnly, l.writtenAt = false, time.Time{}
				l.repair()
				db := l.connect(l.primary.path("app"), "ro")
				defer db.Close()
				_, missing := db.Exec("SELECT * FROM late")
				if (errs == nil) != c.kept || c.kept && missing != nil {
					l.fail("the nodes exited with %v; the commit: %v", errs, missing)
				}
			})
		})
	}
}

func TestHungUploadDelaysNoSwitchover(t *testing.T) {
	runPlanned(t, "auto", make([]Config, 3), func(l *plannedLife) {
		old := l.primary
		l.toggleStore()
		l.pass(2 * time.Second)
		l.command("switchover", func(ctx context.Context, n *Node) error { return n.Switchover(ctx, "") })
		if l.pass(2 * time.Second); l.primary == old {
			l.fail("%s is still primary", old)
		}
	})
}

func TestSwitchoverReturnsWhenWritesSucceed(t *testing.T) {
	runPlanned(t, "auto", make([]Config, 3), func(l *plannedLife) {
		for range 4 {
			l.create()
		}
		l.repair()
		for i := range 6 { // The request goes to the primary, the target or the third node.
			asked, target := l.hosts[i/2].node(), l.hosts[(i+1)%3].node()
			var err error
			var writable bool
			l.await("a switchover", l.background(func(ctx context.Context) {
				err = asked.Switchover(ctx, target.cfg.Name)
				writable = target.roles.Session() != nil && target.databases.Writable()
			}))
			if err != nil || !writable {
				l.fail("switchover %d returned %v; writable: %t", i, err, writable)
			}
			l.pass(time.Second)
		}
	})
}

func TestStoppingFollowerIsNotChosen(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	runPlanned(t, "auto", []Config{{}, {Priority: 9}, {}, {}, {}}, func(l *plannedLife) {
		preferred := l.hosts[1]
		l.download(preferred)
		preferred.terminate()
		l.pass(lifeStep)
		if err := l.stopAndWait(l.hosts[0]); err != nil || l.primary == nil || l.primary == preferred {
			l.fail("the successor is %v: %v", l.primary, err)
		}
	})
}

// The followers get their signal during each step of the primary's handover, and their hosts are then silent.
func TestPrimaryDoesNotWaitForAStoppedSuccessor(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	for _, delay := range []time.Duration{4, 6, 8, 12} {
		t.Run(fmt.Sprint(int(delay), " round trips"), func(t *testing.T) {
			runPlanned(t, "auto", make([]Config, 3), func(l *plannedLife) {
				l.readOnly = true
				l.pass(2 * time.Second) // The archive has everything.
				for i, h := range l.hosts {
					if i == 1 {
						time.Sleep(delay * l.roundTrip)
					}
					l.run(h).signalled, l.run(h).powerOff = time.Now(), true
					h.terminate()
				}
				for _, h := range l.hosts {
					h.awaitExit()
				}
				l.readOnly, l.writtenAt = false, time.Time{}
			})
		})
	}
}
