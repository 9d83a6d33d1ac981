package archiving

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// At bootstrap, FindOwnership looks for the cluster's archive in each destination. It keeps waiting for an
// unresponsive destination that may hold the only copy. If another destination has the archive, it waits only
// briefly and logs a warning.
func TestOwnershipSilentDestination(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		key := []byte(strings.Repeat("k", 32))
		stores := map[string]*store.Memory{"silent": store.NewMemory(nil), "healthy": store.NewMemory(nil)}
		stores["silent"].Inject(store.Fault{Delay: time.Hour})
		var log strings.Builder
		find := func() (*Ownership, time.Duration) {
			began := time.Now()
			p, err := FindOwnership(t.Context(), OwnershipOptions{URLs: []string{"silent", "healthy"}, Key: key,
				Open:   func(_ context.Context, url string) (store.Store, error) { return stores[url], nil },
				Logger: slog.New(slog.NewTextHandler(&log, nil))})
			testenv.Must(t, err)
			return p, time.Since(began)
		}
		if _, waited := find(); waited < time.Hour {
			t.Errorf("gave up after %s on the only destination that may hold the cluster", waited)
		}
		testenv.Must(t, owner.Claim(t.Context(), stores["healthy"], "cluster", key))
		p, waited := find()
		if p.Cluster != "cluster" || waited != restore.ShortPatience || len(p.RestoreSources()) != 1 {
			t.Errorf("cluster %q with %d sources after %s", p.Cluster, len(p.RestoreSources()), waited)
		}
		if !strings.Contains(log.String(), "silent: the destination does not respond; it may hold newer commits") {
			t.Errorf("no warning in the log:\n%s", &log)
		}
	})
}

// namedStore is a memory store with a URL of its own.
type namedStore struct {
	*store.Memory
	url string
}

func (s namedStore) URL() string { return s.url }

// An archive is stored in two destinations, and a new cluster is bootstrapped from it. If one destination
// responds at first but then hangs, the bootstrap continues without it. A read that is merely slow must not
// cause a destination to be dropped.
func TestOwnershipDestinationHangsLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		key := []byte(strings.Repeat("k", 32))
		stores := map[string]*store.Memory{"first": store.NewMemory(nil), "second": store.NewMemory(nil)}
		for _, st := range stores {
			testenv.Must(t, owner.Claim(t.Context(), st, "cluster", key))
		}
		var log strings.Builder
		p, err := FindOwnership(t.Context(), OwnershipOptions{URLs: []string{"first", "second"}, Key: key,
			Open:   func(_ context.Context, url string) (store.Store, error) { return namedStore{stores[url], url}, nil },
			Logger: slog.New(slog.NewTextHandler(&log, nil))})
		testenv.Must(t, err)
		testenv.Must(t, p.withResponsiveSources(t.Context(), func(ctx context.Context, _ []restore.Destination) error {
			return store.Pause(ctx, 5*time.Minute)
		}))
		if len(p.RestoreSources()) != 2 {
			t.Fatal("a slow read dropped a destination that responds")
		}
		stores["first"].Inject(store.Fault{Delay: time.Hour})
		began := time.Now()
		testenv.Must(t, p.withResponsiveSources(t.Context(), func(ctx context.Context, sources []restore.Destination) error {
			_, err := restore.DatabasesIn(ctx, sources)
			return err
		}))
		testenv.Must(t, p.Renew(t.Context(), 100))
		if waited := time.Since(began); waited > 15*time.Second || !strings.Contains(log.String(), `newer commits" archive=first`) {
			t.Errorf("waited %s and logged:\n%s", waited, &log)
		}
	})
}

// When a new cluster is restored from an archive, Ownership.Renew writes to the archive to lock out the old
// cluster. This test has two destinations: one holds the archive but rejects writes, and the other is empty and
// writable. Renew must fail.
func TestRenewNeedsOneWrite(t *testing.T) {
	key := []byte(strings.Repeat("k", 32))
	stores := map[string]*store.Memory{"owned": store.NewMemory(nil), "new": store.NewMemory(nil)}
	testenv.Must(t, owner.Claim(t.Context(), stores["owned"], "cluster", key))
	p, err := FindOwnership(t.Context(), OwnershipOptions{URLs: []string{"owned", "new"}, Key: key,
		Open:   func(_ context.Context, url string) (store.Store, error) { return namedStore{stores[url], url}, nil },
		Logger: slog.New(slog.DiscardHandler)})
	testenv.Must(t, err)
	stores["owned"].Inject(store.Fault{Err: store.ErrDenied})
	if err := p.Renew(t.Context(), 100); !errors.Is(err, store.ErrDenied) {
		t.Errorf("Renew returned %v, want the error of the owned destination", err)
	}
}

// Once one destination has succeeded, a recovery does not wait long for another that stalls only some requests,
// wherever that destination is in the list.
func TestRecoveryWithPartlyStalledDestination(t *testing.T) {
	for name, fault := range map[string]store.Fault{
		"writes": {Kind: store.KindPut}, "listings": {Kind: store.KindList}, "one listing": {Kind: store.KindList, Key: "app/"},
		"manifests": {Kind: store.KindGet, Key: "app/*/epoch.json"}, "attributes": {Kind: store.KindHead, Key: "app/*/*/*"},
	} {
		for _, urls := range [][]string{{"stalling", "healthy"}, {"healthy", "stalling"}} {
			synctest.Test(t, func(t *testing.T) {
				key := []byte(strings.Repeat("k", 32))
				stores := map[string]*store.Memory{"stalling": store.NewMemory(nil), "healthy": store.NewMemory(nil)}
				for _, st := range stores {
					testenv.Must(t, owner.Claim(t.Context(), st, "cluster", key))
					archivetest.Build(t, st, "app", "epoch 1\nsnapshot 1")
				}
				fault.Delay = time.Hour
				stores["stalling"].Inject(fault)
				began := time.Now()
				p, err := FindOwnership(t.Context(), OwnershipOptions{URLs: urls, Key: key, Logger: slog.New(slog.DiscardHandler),
					Open: func(_ context.Context, url string) (store.Store, error) { return namedStore{stores[url], url}, nil }})
				testenv.Must(t, err)
				testenv.Must(t, p.withResponsiveSources(t.Context(), func(ctx context.Context, sources []restore.Destination) error {
					_, _, err := restore.Search{Timeout: restore.Patience}.Newest(ctx, sources, "app", restore.Target{})
					return err
				}))
				testenv.Must(t, p.Renew(t.Context(), 100))
				own, err := owner.Read(t.Context(), stores["healthy"])
				if waited := time.Since(began); waited > 20*time.Second || err != nil || own.Floor != 100 {
					t.Errorf("%s stall with %v: floor %d after %s: %v", name, urls, own.Floor, waited, err)
				}
			})
		}
	}
}

func TestBootstrapClaimsOnlyWhatItsTokenOwns(t *testing.T) {
	find := func(n *testNode) (*Ownership, error) {
		return FindOwnership(n.ctx, OwnershipOptions{URLs: n.a.Config.Archives(), Key: n.a.Keys()[0], Logger: n.a.Logger,
			Open: n.a.OpenStore, Gone: func(context.Context, owner.Owner) bool { return true }})
	}
	found := func(n *testNode) *Ownership {
		p, err := find(n)
		testenv.Must(n.t, err)
		return p
	}
	refused := func(n *testNode, text string) { n.t.Helper(); _, err := find(n); wantError(n.t, err, text) }
	otherKey, saved := secure.NewToken().ArchiveKey(), func() error { return nil }
	// foreignBackup puts a backup with the given owner at the second destination.
	foreignBackup := func(n *testNode, id string, key []byte) {
		n.record(termRecord(4, ownAddress))
		testenv.Must(n.t, owner.Claim(n.ctx, n.stores[secondURL], id, key))
		archivetest.Build(n.t, n.stores[secondURL], "app", "epoch 1\nsnapshot 1")
		refused(n, secondURL)
	}
	cases(t, map[string]func(*testing.T, *testNode){
		"the same ID with another token": func(_ *testing.T, n *testNode) { foreignBackup(n, "c", otherKey) },
		"another ID with the same token": func(_ *testing.T, n *testNode) { foreignBackup(n, "other", n.a.Keys()[0]) },
		"a claim without backups": func(t *testing.T, n *testNode) {
			testenv.Must(t, owner.Claim(n.ctx, n.store(), "other", otherKey))
			if p := found(n); p.Cluster != "" || len(p.Owned) > 0 {
				t.Errorf("continues cluster %q from %v", p.Cluster, p.Owned)
			}
			n.store().Inject(store.Fault{Kind: store.KindList, Err: errOutage})
			refused(n, errOutage.Error())
			n.store().Inject()
			for _, key := range []string{layout.TasksKey, "unrelated"} {
				testenv.Must(t, n.store().Put(n.ctx, key, store.Bytes(nil), nil))
			}
			refused(n, "holds no backup")
		},
		"the token cannot be saved": func(_ *testing.T, n *testNode) {
			n.wantRefusal("disk full", func() error {
				_, err := found(n).Claim(n.ctx, func() error { return errors.New("disk full") })
				return err
			})
		},
		"another cluster claims it first": func(t *testing.T, n *testNode) {
			p := found(n)
			testenv.Must(t, owner.Claim(n.ctx, n.store(), "other", otherKey))
			n.wantRefusal(owner.ErrForeign.Error(), func() error { _, err := p.Claim(n.ctx, saved); return err })
		},
		"a primary writes meanwhile": func(t *testing.T, n *testNode) {
			n.record(termRecord(4, ownAddress))
			testenv.Must(t, owner.Claim(n.ctx, n.stores[secondURL], "c", n.a.Keys()[0]))
			p := found(n)
			if got := p.HighestEpoch(); got != 4 {
				t.Errorf("the highest epoch is %d", got)
			}
			n.record(termRecord(5, rivalAddress))
			n.wantRefusal(store.ErrChanged.Error(), func() error { return p.Renew(n.ctx, 100) })
		},
		"the only destination that it owns is slow": func(t *testing.T, n *testNode) {
			n.record(termRecord(4, ownAddress))
			testenv.Must(t, owner.Claim(n.ctx, n.stores[secondURL], "other", otherKey))
			n.store().Inject(store.Fault{Delay: time.Minute})
			p := found(n)
			ctx, cancel := context.WithTimeout(n.ctx, 5*time.Minute)
			defer cancel()
			if silent := p.awaitSilent(ctx, p.RestoreSources()); silent != nil {
				t.Errorf("the bootstrap continues without %v", silent)
			}
		},
	}, testURL, secondURL)
}
