package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/dir"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/archiving"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// failingRollback is a sole voter whose database has the rows 1 and 2, and the dependencies of a rollback to row 1. A
// test replaces those that are to fail.
type failingRollback struct {
	t       *testing.T
	n       *Node
	archive *testArchive
	path    string
	to      api.Point

	cfg  Config
	node archiving.Node
	sync func(context.Context, string) (api.Synced, error)
	// onRestore, if set, is called before each read of the first destination once the rollback has chosen its point.
	onRestore func() error
}

var errInjectedRollback = errors.New("injected failure")

// runFailingRollback runs a test in virtual time.
func runFailingRollback(t *testing.T, test func(*testing.T, *failingRollback)) {
	testenv.Extended(t, "starts real nodes")
	virtualtest.Run(t, func(t *testing.T) { test(t, newFailingRollback(t)) })
}

func newFailingRollback(t *testing.T) *failingRollback {
	k := newTestArchive(t)
	k.claim()
	at := k.addSnapshot("app", 7, 9, "INSERT INTO t VALUES(1)")
	cfg := k.config()
	r := &failingRollback{t: t, archive: k, path: cfg.Databases[0].Path, to: api.Point{TXID: at.TXID}}
	r.n = k.wantPrimary(cfg, "app", r.path, "1").node.Load()
	r.cfg, r.node, r.sync = *r.n.archives().Config, r.n.archives().Node, r.n.Sync
	r.node.Stores = func(url string) (store.Store, error) {
		if url != cfg.Archive {
			return dir.New(strings.TrimPrefix(url, "file://"), nil)
		}
		return restoredStore{k.store, r}, nil
	}
	r.insert("2")
	testenv.Must(t, r.n.archives().Flush(t.Context(), r.n.roles.Session()))
	return r
}

// restoredStore calls [failingRollback.onRestore].
type restoredStore struct {
	store.Store
	r *failingRollback
}

func (s restoredStore) Get(ctx context.Context, key string, offset, length int64) (io.ReadCloser, store.Object, error) {
	if running := &s.r.n.databases.Known("app").RollbackMu; running.TryLock() {
		running.Unlock()
	} else if s.r.onRestore != nil {
		if err := s.r.onRestore(); err != nil {
			return nil, store.Object{}, err
		}
	}
	return s.Store.Get(ctx, key, offset, length)
}

// deniedStore accepts no upload.
type deniedStore struct{ store.Store }

func (deniedStore) Put(context.Context, string, store.Body, store.Meta) error { return store.ErrDenied }

// uncommittingCluster commits no command.
type uncommittingCluster struct{ archiving.Cluster }

func (uncommittingCluster) Propose(context.Context, state.Command) error { return errInjectedRollback }

func (r *failingRollback) insert(row string) {
	dbtest.SQLite(r.t, r.path, "INSERT INTO t VALUES("+row+")")
	_, err := r.n.databases.Known("app").Flush(r.t.Context())
	testenv.Must(r.t, err)
}

// insertUnarchived commits row 3, which cannot be uploaded until the test ends.
func (r *failingRollback) insertUnarchived() {
	undo, err := r.n.archives().WrapStore(r.t.Context(), func(st store.Store) store.Store { return deniedStore{st} })
	testenv.Must(r.t, err)
	r.t.Cleanup(undo)
	r.insert("3")
}

// requireRecord leaves an earlier rollback pending, so that every later one must be recorded for "lsnode once".
func (r *failingRollback) requireRecord() {
	earlier := state.Rollback{ID: "earlier", Database: "app", To: 1, At: 2, Pending: true}
	testenv.Must(r.t, r.n.cluster.Propose(r.t.Context(), state.Command{Rollback: &earlier}))
}

// rollBack rolls the database back to a point.
func (r *failingRollback) rollBack(to api.Point) error {
	a := archiving.NewArchives(r.node, &r.cfg, nil)
	defer a.Close()
	ctx, cancel := context.WithTimeout(r.t.Context(), 20*time.Second)
	defer cancel()
	_, err := a.RollBack(ctx, "app", to, false, r.sync)
	return err
}

// want rolls the database back. It checks the error's text and the remaining rows, and returns the error.
func (r *failingRollback) want(text, rows string) error {
	r.t.Helper()
	err := r.rollBack(r.to)
	if err == nil || !strings.Contains(err.Error(), text) {
		r.t.Errorf("got error %v, want %q", err, text)
	}
	dbtest.WantRows(r.t, r.path, rows)
	return err
}

func TestRollbackRefusesToStart(t *testing.T) {
	runFailingRollback(t, func(t *testing.T, r *failingRollback) {
		running := &r.n.databases.Known("app").RollbackMu
		running.Lock()
		r.want("another rollback", "1 2")
		running.Unlock()

		r.requireRecord()
		r.node.Cluster = uncommittingCluster{r.node.Cluster}
		r.want("record the rollback", "1 2")

		r.to = api.Point{TXID: r.n.shared.TXLog.Last("app").TXID}
		r.want("is not earlier", "1 2")

		r.to = api.Point{Time: time.Now()}
		r.n.shared.Clock.Follow("other", time.Now().Add(time.Hour))
		r.want("the requested time is unreliable", "1 2")
	})
}

func TestRollbackThatFailsHalfwayChangesNothing(t *testing.T) {
	runFailingRollback(t, func(t *testing.T, r *failingRollback) {
		app := dbtest.NewApplication(t, r.path)
		app.Run("BEGIN IMMEDIATE;")
		if err := r.want("drain app", "1 2"); errors.Is(err, api.ErrNotServed) {
			t.Errorf("the error blames the cluster for an open transaction: %v", err)
		}
		app.Run("ROLLBACK;")

		r.onRestore = func() error { return errInjectedRollback }
		r.want(errInjectedRollback.Error(), "1 2")

		insert := sync.OnceFunc(r.insertUnarchived)
		r.onRestore = func() error { insert(); return nil }
		r.want("archive the current state", "1 2 3")
	})
}

// The first destination has the point, but cannot be read.
func TestRollbackDoesNotFallBackToALaggingDestination(t *testing.T) {
	runFailingRollback(t, func(t *testing.T, r *failingRollback) {
		lagging := filepath.Join(t.TempDir(), "lagging")
		dbtest.Run(t, "cp", "-a", r.archive.dir, lagging)
		r.cfg.ArchiveAlso = []string{"file://" + lagging}
		end := r.n.shared.TXLog.Last("app").TXID
		r.insert("3")
		testenv.Must(t, r.n.archives().Flush(t.Context(), r.n.roles.Session()))
		time.Sleep(time.Second)
		r.to = api.Point{Time: time.Now()}
		time.Sleep(time.Second)
		r.insert("4")
		r.onRestore = func() error { return errInjectedRollback }
		r.want(fmt.Sprintf("lsnode rollback app --txid %d", end), "1 2 3 4")

		r.onRestore = func() error { return store.ErrNotFound } // damage allows the fallback, unless it must be exact
		r.to.Exact = true
		r.want("ends there", "1 2 3 4")

		r.onRestore = func() error { return errInjectedRollback }
		testenv.Must(t, r.rollBack(api.Point{TXID: end}))
		dbtest.WantRows(t, r.path, "1 2")
	})
}

func TestRollbackNeedsNoSecondDestinationIfTheLogShowsThatTheFirstIsCurrent(t *testing.T) {
	runFailingRollback(t, func(t *testing.T, r *failingRollback) {
		ending := filepath.Join(t.TempDir(), "ending")
		dbtest.Run(t, "cp", "-a", r.archive.dir, ending)
		r.cfg.ArchiveAlso = []string{"file://" + ending}
		r.node.Stores = func(url string) (store.Store, error) {
			if url == r.cfg.Archive {
				return nil, store.ErrDenied
			}
			return dir.New(ending, nil)
		}
		time.Sleep(time.Second)
		to := api.Point{Time: time.Now()}
		time.Sleep(time.Second)
		r.insert("3")
		time.Sleep(time.Second)
		r.to = api.Point{Time: time.Now()}
		r.want(restore.ErrOutdated.Error(), "1 2 3")

		testenv.Must(t, r.rollBack(to))
		dbtest.WantRows(t, r.path, "1 2")
	})
}

func TestRollbackThatIsNotConfirmedOrRecordedFails(t *testing.T) {
	runFailingRollback(t, func(t *testing.T, r *failingRollback) {
		r.sync = func(context.Context, string) (api.Synced, error) { return api.Synced{}, errInjectedRollback }
		r.want("not confirmed by a majority", "1")

		r.node.Cluster = uncommittingCluster{r.node.Cluster}
		r.sync = func(ctx context.Context, name string) (api.Synced, error) {
			r.requireRecord()
			return r.n.Sync(ctx, name)
		}
		r.want("repeat the rollback", "1")
	})
}

// Without a record of the current state in the cluster, the rollback could not be undone after a failover.
func TestRollbackGivesUpIfTheQuorumIsTooSlow(t *testing.T) {
	runPlanned(t, "wan", make([]Config, 3), func(l *plannedLife) {
		h := l.primary
		n := h.node()
		archived := func() walstream.Position {
			l.step()
			testenv.Must(l.t, n.archives().Flush(l.t.Context(), n.roles.Session()))
			return n.shared.TXLog.Last("app")
		}
		l.readOnly = true
		to := api.Point{TXID: archived().TXID}
		l.readOnly = false
		l.use(l.databases[0], h)
		l.readOnly = true
		before := archived()
		setRoundTrip := func(d time.Duration) {
			for _, other := range l.hosts[1:] {
				l.net.SetRoundTrip(h.ip, other.ip, d)
			}
		}
		setRoundTrip(600 * time.Millisecond) // longer than a rollback may block the writers
		var err error
		l.await("a rollback", l.background(func(ctx context.Context) { _, err = n.Rollback(ctx, "app", to, false) }))
		setRoundTrip(l.roundTrip)
		l.step()
		if last := n.shared.TXLog.Last("app"); err == nil || !strings.Contains(err.Error(), "could not report") || last != before {
			l.fail("the rollback returned %v, and the log went from %s to %s", err, before, last)
		}
		l.readOnly, l.writtenAt = false, time.Time{}
	})
}
