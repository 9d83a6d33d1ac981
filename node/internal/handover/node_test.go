package handover

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/archiving"
	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/database/catalog"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/core/database/quarantine"
	"github.com/lsnode/lsnode/internal/core/metrics"
	"github.com/lsnode/lsnode/internal/core/replication"
	"github.com/lsnode/lsnode/internal/core/replication/quorum"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/core/settings"
	"github.com/lsnode/lsnode/internal/optional/app"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/clock"
	"github.com/lsnode/lsnode/internal/sys/notify"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/filewatch"
	"github.com/lsnode/lsnode/walstream/stream"
	"github.com/lsnode/lsnode/walstream/txlog"
)

var errDown = errors.New("no response")

// testNode is n1, the primary of epoch 1 among three voters. Its databases, log and archive are real, and the test acts
// as the other nodes.
type testNode struct {
	*cluster.Cluster // nil, so a request that no test expects panics
	*role.Roles      // likewise
	*catalog.Set

	t       *testing.T
	h       *Coordinator
	term    *role.Session
	tasks   sync.WaitGroup // of the term
	ended   sync.Once
	bucket  *store.Memory
	changed notify.Notifier
	state   atomic.Pointer[state.State]
	voters  atomic.Pointer[[]string]
	token   secure.Token

	expired atomic.Bool // the lease
	lagging atomic.Bool // no voter acknowledges a commit
	exiting atomic.Bool // no voter stays
	opening atomic.Bool // not all databases are writable yet
	awaited atomic.Bool // the last announcement to the voters

	listingLag atomic.Int64 // the time.Duration after which the bucket lists a new object

	// A test sets these fields before it calls the coordinator.
	stopApp     func() error
	stopProxies func()

	proxiesDeadline time.Time    // as the shutdown has last passed it to Tasks.StopProxies
	onSync          func() error // called after the successor has received the log
	stepDown        func(context.Context) error
	onCall          func(method string) error
	adopting        func() []string
	stranded        error
	orphan          string
	removal         error

	successorHas map[string]walstream.Position
}

// cases runs each function in virtual time with a new node, whose database "app" has commits that no other node has.
func cases(t *testing.T, all map[string]func(*testing.T, *testNode)) {
	testenv.Extended(t, "runs real capture beside application processes")
	for name, test := range all {
		virtualtest.RunSub(t, name, func(t *testing.T) { test(t, newTestNode(t)) })
	}
}

func newTestNode(t *testing.T) *testNode {
	n := &testNode{t: t, token: secure.NewToken(), successorHas: map[string]walstream.Position{},
		onSync: func() error { return nil }, onCall: func(string) error { return nil }, adopting: func() []string { return nil },
		stepDown: func(context.Context) error { return cluster.ErrInvalid }, stopApp: func() error { return nil },
		stopProxies: func() {}}
	n.voters.Store(&[]string{"n1", "n2", "n3"})
	n.state.Store(&state.State{ClusterID: "c", FirstEpoch: 1, Epoch: 1, Primary: state.Primary{Node: "n1", Epoch: 1},
		History: []state.Term{{Epoch: 1, Node: "n1"}}})
	logger := slog.New(slog.DiscardHandler)
	cfg := &config.Config{Name: "n1", DataDir: virtualtest.TempDir(t), Archive: "s3://bucket/app", Logger: logger}
	cfg.ArchivePolicy.Segment = time.Minute // so that only the shutdown uploads
	log, err := txlog.Open(filepath.Join(cfg.DataDir, "log"), txlog.Options{Logger: logger})
	testenv.Must(t, err)
	registry, err := catalog.Open(*cfg, func(string) string { return "" })
	testenv.Must(t, err)
	watcher, err := filewatch.NewWatcher()
	testenv.Must(t, err)
	broker, err := stream.NewBroker(stream.BrokerConfig{})
	testenv.Must(t, err)
	publisher, err := broker.Publisher("test")
	testenv.Must(t, err)
	shared := &dbfile.Shared{Logger: logger, Clock: clock.New(), TXLog: log, Gate: dbfile.NewGate(), Watcher: watcher,
		Quarantine: quarantine.Of(cfg.DataDir)}
	n.Set = catalog.NewDatabases(cfg, nil, registry, shared, metrics.New(metrics.Sources{}), catalog.Callbacks{
		Moved: func(*database.Database) {}, OnReplica: func(string, walstream.Position, walstream.Position) {}})
	n.bucket = store.NewMemory(nil)
	archives := archiving.NewArchives(archiving.Node{Config: cfg, Cluster: n, Role: n, Databases: n, TXLog: log, Clock: shared.Clock,
		Settings: noSettings{}, Metrics: n.Set.Metrics, Logger: logger, Stores: func(string) (store.Store, error) { return lateBucket{n.bucket, &n.listingLag}, nil }}, cfg, nil)
	roles := &role.Roles{Config: cfg, Shared: shared, Cluster: new(cluster.Cluster)}
	supervisor := app.NewSupervisor(roles, nil, nil)
	n.h = &Coordinator{Node: Node{Config: cfg, Logger: logger, TXLog: log, Cluster: n, Role: n, Databases: n, Strays: n, Peers: n,
		Followers: replication.NewHeartbeats(roles, nil, nil), App: supervisor, Proxies: app.NewProxies(supervisor, nil, nil),
		Archives: func() *archiving.Archives { return archives }, ArchiveVotes: func() bool { return false },
		DrainSQL: func(context.Context) {}, FinishSQL: func(context.Context) {},
		SentToVoters: func() int64 { return 0 }, OnHandedOver: func() {}}}
	n.beginTerm(publisher)
	t.Cleanup(func() {
		n.endTerm()
		archives.Close()
		for _, d := range n.All() {
			_ = d.Close(context.Background()) // fails if the test has closed the log
		}
		testenv.Must(t, errors.Join(publisher.Close(), broker.Close(), watcher.Close(), log.Close()))
	})
	n.create("app")
	testenv.Must(t, archives.Flush(t.Context(), n.term))
	n.wantWrite("app", accepted)
	return n
}

func (n *testNode) beginTerm(publisher *stream.Publisher) {
	ctx, end := context.WithCancelCause(virtualtest.Context(n.t))
	first := role.NewFirstWrite()
	n.term = &role.Session{Ctx: ctx, End: end, First: first, Began: time.Now(), Session: &database.Session{
		Epoch: 1, Publisher: publisher, Changed: n.Changed, Sole: n.SoleVoter, OnWrite: first.Record,
		Valid: func() bool { return !n.expired.Load() },
		Fetch: func(context.Context, *database.Database) error { return database.ErrNoSource },
		Register: func(_ context.Context, name string) error {
			n.change(func(s *state.State) { s.Databases = append(slices.Clone(s.Databases), name) })
			return nil
		}}}
	n.term.Phase.OnInvalid = func(err error) { n.t.Error(err) }
	n.term.Barrier = quorum.NewBarrier(1, "n1", func() ([]string, bool) { return n.Voters(), true },
		func(context.Context, string, map[string]walstream.Position, int, func(map[string]walstream.Position)) error {
			if n.lagging.Load() {
				return errDown
			}
			return nil
		})
	var err error
	n.term.Archiver, err = n.h.Archives().NewArchiver(n.term)
	testenv.Must(n.t, err)
	n.tasks.Go(func() { _ = n.term.Archiver.Run(ctx) }) // tests check what it has uploaded
	n.tasks.Go(func() { n.h.ResumeHeldWriters(n.term) })
}

func (n *testNode) endTerm() {
	n.ended.Do(func() {
		n.term.End(nil)
		n.tasks.Wait()
		_ = n.term.Phase.ReleaseLocks() // fails for a fenced database
		n.term.Barrier.Close()
		n.h.EndTerm(n.term)
	})
}

// stop performs a whole shutdown, and returns its verdict.
func (n *testNode) stop() error {
	signalled, signal := context.WithCancel(n.t.Context())
	running, end := context.WithCancel(n.t.Context())
	stopProxies := sync.OnceFunc(n.stopProxies)
	result := n.h.StopWhen(signalled, running, end,
		Tasks{Failed: context.Background(), StopApp: n.stopApp, StopProxies: func(deadline time.Time) {
			n.proxiesDeadline = deadline
			stopProxies()
		}})
	signal()
	<-running.Done()
	n.endTerm()
	return result()
}

// create adds a database, and waits for its capture. The name must sort after the existing ones.
func (n *testNode) create(name string) {
	d, err := n.Get(name)
	testenv.Must(n.t, err)
	dbtest.CreateTable(n.t, d.Path)
	n.tasks.Go(func() { _ = database.NewPrimary(d, n.term.Session).Run(n.term.Ctx) }) // tests check the database's state
	testenv.Eventually(n.t, "capture", func() bool { return d.Progress.State() == api.StatePrimary })
}

// createSlowly adds a database that the new primary takes a second to open.
func (n *testNode) createSlowly(name string) {
	n.opening.Store(true)
	time.AfterFunc(time.Second, func() { n.create(name); n.opening.Store(false) })
}

func (n *testNode) change(do func(*state.State)) {
	s := *n.State()
	do(&s)
	n.state.Store(&s)
}

// The results of an application's write.
const (
	accepted = "accepted"
	blocked  = "database is locked"
	fenced   = "readonly database"
)

func (n *testNode) wantWrite(name, want string) {
	n.t.Helper()
	synctest.Wait() // capture may hold the lock briefly
	got := dbtest.TrySQLite(n.Known(name).Path, "PRAGMA busy_timeout=0; INSERT INTO t VALUES(1); SELECT 'accepted'")
	if !strings.Contains(got, want) {
		n.t.Errorf("a write to %s: got %q, want %q", name, got, want)
	}
}

// beginWrite opens a write transaction.
func (n *testNode) beginWrite(name string) (commit func()) {
	synctest.Wait()
	shell := dbtest.NewApplication(n.t, n.Known(name).Path)
	shell.Run("BEGIN IMMEDIATE; INSERT INTO t VALUES(2);")
	return func() { shell.Run("COMMIT;") }
}

// wantArchived checks that no upload is pending, and that a restore of each database has as many rows as its file.
func (n *testNode) wantArchived() {
	n.t.Helper()
	if names := n.h.Archives().Unarchived(n.term); names != nil {
		n.t.Errorf("the archive lacks commits of %v", names)
	}
	const count = "SELECT count(*) FROM t"
	for _, d := range n.All() {
		plan, err := restore.NewSource(n.bucket, d.Name).Plan(n.t.Context(), restore.Target{})
		testenv.Must(n.t, err)
		restored := filepath.Join(virtualtest.TempDir(n.t), "restored.db")
		_, err = restore.File(n.t.Context(), n.bucket, plan, restored, restore.FileOptions{})
		testenv.Must(n.t, err)
		if got, want := dbtest.SQLite(n.t, restored, count), dbtest.SQLite(n.t, d.Path, count); got != want {
			n.t.Errorf("a restore of %s has %q rows, want %q", d.Name, got, want)
		}
	}
}

func wantError(t *testing.T, err error, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("got error %v, want %q", err, text)
		}
	}
}

func (n *testNode) ID() string                       { return "c" }
func (n *testNode) Self() string                     { return "n1" }
func (n *testNode) Leader() string                   { return n.State().Primary.Node }
func (n *testNode) Address() string                  { return "127.0.0.1:7400" }
func (n *testNode) NameOf(id string) string          { return id }
func (n *testNode) Tokens() []secure.Token           { return []secure.Token{n.token} }
func (n *testNode) State() *state.State              { return n.state.Load() }
func (n *testNode) Timing() (t cluster.Timing)       { t.Lease = time.Second; return t }
func (n *testNode) Voters() []string                 { return slices.Clone(*n.voters.Load()) }
func (n *testNode) VotingHosts() []string            { return n.Voters() }
func (n *testNode) IsVoter(id string) bool           { return slices.Contains(n.Voters(), id) }
func (n *testNode) SoleVoter() bool                  { return len(n.Voters()) == 1 }
func (n *testNode) Hears(string, time.Duration) bool { return !n.exiting.Load() }
func (n *testNode) Removal() error                   { return n.removal }
func (n *testNode) Changed() <-chan struct{}         { return n.changed.Next() }
func (n *testNode) Notify()                          { n.changed.Notify() }
func (n *testNode) Role() cluster.Role               { return n.Current() }
func (n *testNode) Opened() bool                     { return !n.opening.Load() }
func (n *testNode) LivePermanentPeers() []string     { return nil }
func (n *testNode) Discover()                        {}
func (n *testNode) Names() []string                  { return slices.Clone(n.State().Databases) }
func (n *testNode) ArchivedName(string) string       { return "" }
func (n *testNode) Orphaned(name string) bool        { return name == n.orphan }

func (n *testNode) StepDown(ctx context.Context) error { return n.stepDown(ctx) }
func (n *testNode) AnnounceReturn(_ context.Context, _ uint64, awaited bool) {
	n.awaited.Store(awaited)
}
func (n *testNode) SetArchive(context.Context, string, json.RawMessage) error { return nil }
func (n *testNode) Serving(context.Context) (*role.Session, error)            { return n.term, nil }
func (n *testNode) Adopting(context.Context, ...string) []string              { return n.adopting() }
func (n *testNode) CheckExit(context.Context) error                           { return n.stranded }
func (n *testNode) AwaitReceived(ctx context.Context, id string) error        { return n.SyncWith(ctx, id) }

func (n *testNode) Session() *role.Session {
	if n.term.Ctx.Err() != nil {
		return nil
	}
	return n.term
}

func (n *testNode) Current() cluster.Role {
	if n.term.Ctx.Err() != nil {
		return cluster.RoleFollower
	}
	return cluster.RolePrimary
}

func (n *testNode) Await(ctx context.Context, done func() bool) bool {
	for !done() && backoff.Sleep(ctx, 10*time.Millisecond) {
	}
	return done()
}

func (n *testNode) SyncWith(context.Context, string) error {
	for _, name := range n.Names() {
		n.successorHas[name] = n.h.TXLog.Last(name)
	}
	return n.onSync()
}

func (n *testNode) Call(_ context.Context, _, method string, _, out any) error {
	staying := !n.exiting.Load()
	err := n.onCall(method)
	if method == methodStay && err == nil {
		*out.(*bool) = staying
	}
	return err
}

type noSettings struct{}

func (noSettings) Archive() (a settings.Archive) { return a }
func (noSettings) Members() []settings.Member    { return nil }
