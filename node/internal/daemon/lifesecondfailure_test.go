package daemon

import (
	"errors"
	"log/slog"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/lease"
	"github.com/lsnode/lsnode/cluster/leasing"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/optional/cdc/changelog"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// After a suspension, the lease has expired before package cluster notices. A successor may have a later epoch and more
// databases by then, so a response would make a follower report its commits as lost.
func TestPrimaryWithoutLeaseDeniesNoCommit(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		_, h := startLife(t)
		n := h[0].node()
		roles := role.New(n.databases, n.roles.Disks)
		roles.SetLease(n.roles.Lease())
		if latest, err := roles.HandleLatest(t.Context(), "", "app"); err != nil || !latest.Registered {
			t.Fatalf("with a lease: %+v, %v", latest, err)
		}
		expired := leasing.NewKeeper(1, h[0].id, lease.LevelLAN.Timing(), slog.New(slog.DiscardHandler), nil).Lease()
		endTerm := roles.SetLease(&expired)
		if latest, err := roles.HandleLatest(t.Context(), "", "app"); !errors.Is(err, api.ErrNotPrimary) {
			t.Errorf("without a lease: %+v, %v", latest, err)
		}
		endTerm() // package cluster changes the role only afterward
		if latest, err := roles.HandleLatest(t.Context(), "", "app"); !errors.Is(err, api.ErrNotPrimary) {
			t.Errorf("after the term: %+v, %v", latest, err)
		}
	})
}

// A consumer may resume from a commit of the successor. A snapshot would replace its rows with older ones.
func TestPrimaryWithoutLeaseResetsNoConsumer(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l := newLife(t, time.Millisecond)
		l.base.Changes = []string{"app"}
		h := l.addHost(Config{})
		l.repair()
		l.pass(2 * time.Second) // the feed starts at its next poll
		n := h.node()
		next := n.shared.TXLog.Last("app")
		next.Epoch, next.TXID = next.Epoch+1, next.TXID+10
		errSnapshot := errors.New("received a snapshot")
		resume := func() error {
			return n.Changes(t.Context(), "app", next.Bookmark(), nil, func(api.Change) error { return errSnapshot })
		}
		if err := resume(); !errors.Is(err, errSnapshot) {
			t.Errorf("with a lease: got %v, want a snapshot", err)
		}
		held := n.roles.Lease()
		defer func() { n.roles.SetLease(held) }()
		n.roles.SetLease(nil)
		if err := resume(); !errors.Is(err, changelog.ErrStalled) {
			t.Errorf("after the term: got %v, want %v", err, changelog.ErrStalled)
		}
	})
}

// A sole voter trusts its database files over its log, so every synced commit must be durable in those files.
func TestSyncedCommitSurvivesPowerFailureOfNewSoleVoter(t *testing.T) {
	t.Parallel()
	virtualtest.RunSub(t, "synced while three hosts vote", func(t *testing.T) {
		l, h := startLife(t, Config{}, Config{})
		l.syncLastCommit(h[0])
		h[2].leaving = true
		testenv.Must(t, h[0].node().Remove(t.Context(), h[2].cfg.Name))
		l.restartSoleVoterAfterPowerFailure(h[0])
	})
	// The primary fsyncs its files before it reconfigures Raft, but a commit can fall between those steps. No virtual
	// time passes there, so the test performs the second step itself.
	virtualtest.RunSub(t, "synced just before the reconfiguration", func(t *testing.T) {
		l := startPairWithArchive(t)
		l.net.SetRoundTrip(l.hosts[0].ip, l.hosts[1].ip, time.Microsecond) // leaves no time for a checkpoint or an upload
		l.pass(time.Second)
		h, c := l.hosts, l.hosts[0].node().cluster
		l.syncLastCommit(h[0])
		h[0].disk.frozen.Store(true) // a later fsync would hide one that the sync has omitted
		for _, id := range []string{c.ArchiveVoter(), h[1].id} {
			since, err := c.Raft.Settled(t.Context())
			testenv.Must(t, err)
			testenv.Must(t, c.Raft.Demote(t.Context(), id, since))
		}
		l.restartSoleVoterAfterPowerFailure(h[0])
	})
}

// syncLastCommit makes and syncs one commit, after which the applications only read.
func (l *life) syncLastCommit(primary *lifeHost) {
	app := l.databases[0]
	l.await("a commit", func() bool { return l.use(app, primary) })
	l.readOnly = true
	_, err := primary.node().Sync(l.t.Context(), app.name)
	testenv.Must(l.t, err)
	app.last().safe.Store(true)
}

// restartSoleVoterAfterPowerFailure cuts all power as soon as sole is the only voter, and restarts only that host. The
// oracle checks that its next commit follows all synced ones.
func (l *life) restartSoleVoterAfterPowerFailure(sole *lifeHost) {
	isSole := func() bool { return len(sole.node().cluster.Voters()) == 1 }
	if !isSole() && !l.catch(10*time.Second, isSole) {
		l.fail("%s has not become the sole voter", sole)
	}
	for _, h := range l.hosts {
		h.losePower(rand.New(rand.NewPCG(1, 1)))
	}
	sole.start()
	l.readOnly = false
	before := l.databases[0].last()
	l.await("a commit after the power failure", func() bool { return l.databases[0].last() != before })
}

// Only the WAL proves that a commit that the log lacks belongs to the database, so it must outlast the wait for a quorum.
func TestReelectedPrimaryKeepsUnloggedCommitAfterALongWait(t *testing.T) {
	t.Parallel()
	for name, meanwhile := range map[string]func(*lifeHost){
		"running":   func(*lifeHost) {},
		"restarted": func(h *lifeHost) { h.terminate(); h.start() },
		"crashed":   func(h *lifeHost) { h.crash(true); h.start() },
	} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			l, h := startLife(t, Config{NoPromote: true}, Config{NoPromote: true})
			app := l.databases[0]
			h[1].crash(true)
			h[2].crash(true)
			if !l.use(app, h[0]) {
				l.fail("%s rejects a write within its lease", h[0])
			}
			unlogged := app.last()
			h[0].crash(true)
			h[0].start()
			l.pass(5 * time.Second) // until the idle checkpoint has run
			meanwhile(h[0])
			l.pass(5 * time.Second)
			l.repair()
			if !app.last().includes(unlogged) {
				l.fail("the history lacks commit %d", unlogged.id)
			}
			l.audit()
		})
	}
}
