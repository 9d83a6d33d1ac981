package daemon

import (
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// stopFollowers stops the two followers, after which the primary has no quorum but still has its lease.
func (l *plannedLife) stopFollowers() {
	_, _ = l.stopAndWait(l.hosts[1]), l.stopAndWait(l.hosts[2]) // observe checks the errors
}

// awaitLog waits until a host has logged a new database.
func (l *plannedLife) awaitLog(h *lifeHost, name string) {
	if !l.catch(time.Second, func() bool { return !h.node().shared.TXLog.Last(name).IsZero() }) {
		l.fail("%s has not logged %s", h, name)
	}
}

// strand creates tenants on a primary without a quorum, and restarts that host after the others have replaced it.
func (l *plannedLife) strand(names ...string) *lifeHost {
	h := l.hosts[0]
	l.stopFollowers()
	for _, name := range names {
		l.createDatabase(h, name)
		l.awaitLog(h, name)
	}
	l.hindered = time.Now()
	l.wantStopError(h, "commits of "+strings.Join(names, ", ")+" are only on this node", "lsnode switchover")
	l.hosts[1].start()
	l.hosts[2].start()
	l.await("another primary", func() bool { return l.primary != nil && l.primary != h })
	h.start()
	l.await("the former primary is ready", func() bool { return h.node() != nil && h.node().readiness.Ready() == nil })
	l.awaitProblems(health.KindDatabase)
	return h
}

func TestStrandedTenantsAreReportedUntilASwitchover(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	runPlanned(t, "wan", make([]Config, 3), func(l *plannedLife) {
		h := l.strand("x", "y")
		if p := l.problems(l.primary)[0]; !strings.Contains(p.Message, "lsnode switchover --to "+h.cfg.Name) {
			l.fail("the problem lacks the advice: %+v", p)
		}
		n := l.primary.node()
		l.await("the switchover", l.background(func(ctx context.Context) {
			if err := n.Switchover(ctx, h.cfg.Name); err != nil {
				l.t.Error(err)
			}
		}))
		for _, d := range l.databases {
			l.await(d.name+" is replicated", d.live)
		}
		l.awaitProblems()
	})
}

func TestStrandedTenantCanBeDiscarded(t *testing.T) {
	runPlanned(t, "wan", make([]Config, 3), func(l *plannedLife) {
		h := l.strand("x")
		l.wantStopError(h, "commits of x are only on this node")
		h.start()
		l.awaitProblems(health.KindDatabase)
		l.databases = l.databases[:1]
		testenv.Must(l.t, os.Remove(h.path("x")))
		l.awaitProblems()
	})
}

func TestStopReportsATenantThatHasNoLogYet(t *testing.T) {
	runPlanned(t, "wan", make([]Config, 3), func(l *plannedLife) {
		h := l.hosts[0]
		l.stopFollowers()
		l.hindered = time.Now()
		l.createDatabase(h, "x")
		n := h.node()
		l.term.End(errArchiveSettings) // Any other cause is logged as an error, which fails a life.
		l.wantStopError(h, "commits of x are only on this node")
		if !n.shared.TXLog.Last("x").IsZero() {
			l.fail("the tenant was logged before the term ended")
		}
	})
}

// Only an inspection at the exit finds these rows. One file is empty when the term ends, and the other does not exist.
func TestStopReportsTenantsThatAreFirstWrittenAfterTheTerm(t *testing.T) {
	runPlanned(t, "wan", make([]Config, 3), func(l *plannedLife) {
		h := l.hosts[0]
		l.stopFollowers()
		l.hindered = time.Now()
		n := h.node()
		testenv.Must(l.t, os.WriteFile(h.path("x"), nil, 0o644))
		l.await("the file is found", func() bool { return n.databases.Known("x") != nil })
		l.term.End(errArchiveSettings)
		l.await("the end of the term", func() bool { return n.roles.Session() == nil })
		l.createDatabase(h, "x")
		l.createDatabase(h, "y")
		l.wantStopError(h, "commits of x, y are only on this node")
	})
}

// awaitFencing returns one round trip after a handover has begun to fence the databases, or when ctx is done.
func (l *plannedLife) awaitFencing(ctx context.Context, term *role.Session) {
	for !term.Phase.HandingOver() && ctx.Err() == nil {
		time.Sleep(l.roundTrip / 10)
	}
	time.Sleep(l.roundTrip)
}

// createSlowlyRegistered creates a tenant on the primary, whose registration lasts until a handover fences.
func (l *plannedLife) createSlowlyRegistered(name string) *lifeDatabase {
	term, register := l.term, l.term.Register
	term.Register = func(ctx context.Context, db string) error {
		if db == name {
			l.awaitFencing(ctx, term)
		}
		return register(ctx, db)
	}
	d := l.createDatabase(l.primary, name)
	l.awaitLog(l.primary, name)
	l.hindered = time.Now() // a handover first waits for the registration, until its timeout
	return d
}

// createLate creates a tenant on the primary, which is not opened until a handover fences.
func (l *plannedLife) createLate(name string) *lifeDatabase {
	n, term, compare := l.primary.node(), l.term, l.term.Compare
	term.Compare = func(ctx context.Context, d *database.Database) error {
		defer l.awaitFencing(ctx, term)
		return compare(ctx, d)
	}
	d := l.createDatabase(l.primary, name)
	l.await("the file is found", func() bool { return n.databases.Known(name) != nil })
	return d
}

// wantOnSuccessor waits until another host than h is primary, which must have the tenant.
func (l *plannedLife) wantOnSuccessor(h *lifeHost, d *lifeDatabase) {
	l.await("the successor", func() bool { return l.primary != nil && l.primary != h })
	if l.readIntact(d, l.primary.path(d.name)) == nil {
		l.fail("the successor lacks %s", d.name)
	}
}

// trySwitchover returns the result of a switchover from the primary to the second host.
func (l *plannedLife) trySwitchover() (err error) {
	n := l.primary.node()
	l.await("the switchover", l.background(func(ctx context.Context) { err = n.Switchover(ctx, l.hosts[1].cfg.Name) }))
	return err
}

func TestHandoverIncludesATenantThatIsBeingRegistered(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	runPlanned(t, "auto", make([]Config, 3), func(l *plannedLife) {
		h, d := l.primary, l.createSlowlyRegistered("x")
		if err := l.stopAndWait(h); err != nil {
			l.fail("%s exited with: %v", h, err)
		}
		l.wantOnSuccessor(h, d)
	})
}

// The tenant is stranded, but it does not delay the election, which the life checks.
func TestTenantIsNotRegisteredWhileAHandoverFences(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	runPlanned(t, "auto", make([]Config, 3), func(l *plannedLife) {
		h, n := l.primary, l.primary.node()
		d := l.createSlowlyRegistered("x") // prolongs the fencing
		l.createLate("late")
		l.databases = l.databases[:2]
		l.wantStopError(h, "commits of late are only on this node")
		if n.shared.TXLog.Last("late").IsZero() || n.cluster.State().IsRegistered("late") {
			l.fail("the tenant is not logged, or is registered")
		}
		l.wantOnSuccessor(h, d)
	})
}

func TestSwitchoverWaitsForANewTenant(t *testing.T) {
	runPlanned(t, "auto", make([]Config, 3), func(l *plannedLife) {
		h, compare := l.primary, l.term.Compare
		l.term.Compare = func(ctx context.Context, d *database.Database) error {
			time.Sleep(2 * time.Second)
			return compare(ctx, d)
		}
		d := l.createDatabase(h, "x")
		testenv.Must(l.t, l.trySwitchover())
		l.wantOnSuccessor(h, d)
	})
}

func TestSwitchoverFailsInsteadOfStrandingATenant(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	runPlanned(t, "auto", make([]Config, 3), func(l *plannedLife) {
		h := l.primary
		l.createSlowlyRegistered("x") // prolongs the fencing
		d := l.createLate("late")
		if err := l.trySwitchover(); err == nil || !strings.Contains(err.Error(), "new database late") {
			l.fail("the switchover returned %v", err)
		}
		testenv.Must(l.t, l.trySwitchover())
		l.wantOnSuccessor(h, d)
	})
}

// A registration whose outcome was unknown can still take effect after the transfer.
func TestStopReportsATenantThatIsRegisteredAfterTheTransfer(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	runPlanned(t, "auto", make([]Config, 3), func(l *plannedLife) {
		h, term, register := l.primary, l.term, l.term.Register
		n := h.node()
		term.Register = func(context.Context, string) error { return context.DeadlineExceeded }
		go func() {
			for !n.handover.Transferred(term) && l.t.Context().Err() == nil {
				time.Sleep(l.roundTrip / 10)
			}
			_ = register(l.t.Context(), "late") // checked below
		}()
		l.readOnly, l.hindered = true, time.Now()
		l.createDatabase(h, "late")
		l.awaitLog(h, "late")
		l.wantStopError(h, "commits of late are only on this node")
		if !n.handover.Transferred(term) || !n.cluster.State().IsRegistered("late") {
			l.fail("the tenant was not registered after a transfer")
		}
		l.readOnly, l.writtenAt = false, time.Time{}
	})
}

func TestFilesWithoutCommitsFailNoStop(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	runPlanned(t, "wan", make([]Config, 3), func(l *plannedLife) {
		h := l.hosts[0]
		l.stopFollowers()
		testenv.Must(l.t, os.WriteFile(h.path("empty"), nil, 0o644))
		testenv.Must(l.t, os.WriteFile(h.path("garbage"), []byte(strings.Repeat("not a database", 1000)), 0o644))
		db := l.connect(h.path("bare"), "rwc")
		_, err := db.Exec("PRAGMA journal_mode=WAL")
		testenv.Must(l.t, errors.Join(err, db.Close()))
		l.createDatabase(h, "removed")
		l.databases = l.databases[:1]
		l.awaitLog(h, "bare")
		l.awaitLog(h, "removed")
		removeDatabase(l.t, h.path("removed"))
		if err := l.stopAndWait(h); err != nil {
			l.fail("%s exited with: %v", h, err)
		}
		for _, name := range []string{"empty", "garbage"} {
			removeDatabase(l.t, h.path(name))
		}
	})
}

func TestFollowersReportADatabaseThatNoHostHas(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	virtualtest.Run(t, func(t *testing.T) {
		l := newPlannedLife(t, rand.New(rand.NewPCG(1, 1)), time.Millisecond) // without an archive to restore from
		for range 3 {
			l.addHost(Config{})
			l.repair()
		}
		l.create()
		l.await("the tenant is adopted", l.databases[1].live)
		l.repair()
		name := l.databases[1].name
		l.databases = l.databases[:1]
		for _, h := range l.hosts {
			_ = l.stopAndWait(h) // observe checks the error
		}
		for _, h := range l.hosts {
			removeDatabase(l.t, h.path(name))
			h.start()
		}
		for _, h := range l.hosts {
			l.await(h.cfg.Name+" names the remedy", func() bool {
				return h.node() != nil && slices.ContainsFunc(h.node().Status(l.t.Context()).Problems, func(p api.Finding) bool {
					return strings.Contains(p.Message, "run lsnode unregister")
				})
			})
		}
		l.deleteDatabase(&lifeDatabase{name: name})
		l.awaitProblems()
	})
}
