package archiving

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/bootstrapvote"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/rpc"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/database/catalog"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/metrics"
	"github.com/lsnode/lsnode/internal/core/replication/quorum"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/core/settings"
	"github.com/lsnode/lsnode/internal/sys/clock"
	"github.com/lsnode/lsnode/internal/sys/network"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/txlog"
)

const (
	ownAddress   = "127.0.0.1:7400"
	rivalAddress = "127.0.0.2:7400"
	testURL      = "s3://bucket/first"
	secondURL    = "s3://bucket/second"
)

var errOutage = errors.New("the store is down")

// testNode is node "n" of cluster "c", without Raft or replication. A test sets the fields that its rule depends on.
// It must run under [virtualtest.Run].
type testNode struct {
	Cluster // nil, so a request that no test expects panics
	Role    // likewise

	t       *testing.T
	ctx     context.Context
	a       *Archives
	catalog *catalog.Set
	stores  map[string]namedStore

	state    *state.State
	tokens   []secure.Token
	session  *role.Session // nil unless the node is primary
	deposed  atomic.Bool   // the lease of session has ended
	members  []settings.Member
	declared settings.Archive
	// onCall answers the requests to other nodes.
	onCall func(method string) (any, error)

	ip          string // the result of GossipIP
	otherVoters bool   // the node is not the sole voter

	beyond    uint64          // the argument of GoBeyond
	origin    *cluster.Origin // the argument of Bootstrap
	confirmed bool            // ConfirmRotation was called
}

// newTestNode returns a node with an empty store at each URL. Its state names it as the primary of epoch 5, but its
// term has not begun.
func newTestNode(t *testing.T, urls ...string) *testNode {
	n := &testNode{t: t, ctx: virtualtest.Context(t), stores: map[string]namedStore{}, tokens: []secure.Token{secure.NewToken()}}
	n.state = &state.State{ClusterID: "c", FirstEpoch: 1, Epoch: 5, Primary: state.Primary{Node: "n", Epoch: 5, Since: time.Unix(5, 0)},
		Nodes:   map[string]state.Node{"n": {ID: "n", Name: "n", Address: ownAddress}},
		History: []state.Term{{Epoch: 4, Node: "n"}, {Epoch: 5, Node: "n"}}}
	for _, url := range urls {
		n.stores[url] = namedStore{store.NewMemory(nil), url}
	}
	logger := slog.New(slog.DiscardHandler)
	cfg := &config.Config{Name: "n", DataDir: virtualtest.TempDir(t), Archive: urls[0], ArchiveAlso: urls[1:],
		Token: n.tokens[0].Reveal(), Logger: logger}
	log, err := txlog.Open(filepath.Join(cfg.DataDir, "log"), txlog.Options{Logger: logger})
	testenv.Must(t, err)
	registry, err := catalog.Open(*cfg, func(string) string { return "" })
	testenv.Must(t, err)
	shared := &dbfile.Shared{Logger: logger, Clock: clock.New(), TXLog: log, Gate: dbfile.NewGate()}
	n.catalog = catalog.NewDatabases(cfg, nil, registry, shared, metrics.New(metrics.Sources{}), catalog.Callbacks{
		Moved: func(*database.Database) {}, OnReplica: func(string, walstream.Position, walstream.Position) {}})
	n.a = NewArchives(Node{Config: cfg, Cluster: n, Role: n, Databases: n.catalog, Settings: n, TXLog: log, Clock: shared.Clock,
		Metrics: n.catalog.Metrics, Logger: logger, ProcessID: "own",
		Stores:          func(url string) (store.Store, error) { return n.stores[url], nil },
		ConfirmRotation: func(context.Context, *state.Rotation) error { n.confirmed = true; return nil },
	}, cfg, nil)
	t.Cleanup(func() {
		n.a.Close()
		for _, d := range n.catalog.All() {
			testenv.Must(t, d.Close(context.Background()))
		}
		testenv.Must(t, log.Close())
	})
	return n
}

// restart discards what the process remembers about the destinations.
func (n *testNode) restart() {
	n.a.Close()
	n.a = NewArchives(n.a.Node, n.a.Config, nil)
}

// lead begins the node's term as the only voter. The archiver does not run.
func (n *testNode) lead() *testNode {
	epoch := walstream.Epoch(n.state.Primary.Epoch)
	n.session = &role.Session{Ctx: n.ctx,
		Session: &database.Session{Epoch: epoch, Valid: func() bool { return !n.deposed.Load() }},
		Barrier: quorum.NewBarrier(epoch, "n", func() ([]string, bool) { return []string{"n"}, true }, nil)}
	var err error
	n.session.Archiver, err = n.a.NewArchiver(n.session)
	testenv.Must(n.t, err)
	return n
}

// background runs a task until the test ends.
func (n *testNode) background(task func(context.Context) error) {
	var running sync.WaitGroup
	running.Go(func() { _ = task(n.ctx) }) // it fails only because the test has ended
	n.t.Cleanup(running.Wait)
}

// commit adds the database "app" with a log that ends at the given position.
func (n *testNode) commit(at walstream.Position) {
	_, err := n.catalog.Get("app")
	testenv.Must(n.t, err)
	n.state.Databases = []string{"app"}
	testenv.Must(n.t, n.a.TXLog.Base(&walstream.Header{Database: "app", Kind: walstream.KindBase, Time: time.Now(),
		PageSize: 512, PageCount: 1, Post: at}))
}

func (n *testNode) dest() *destination { return n.a.destinations[0] }
func (n *testNode) store() namedStore  { return n.stores[n.dest().url] }

// claim checks, as before a write, that the node may write to its first destination.
func (n *testNode) claim() error {
	_, err := n.dest().writableStore(n.ctx)
	return err
}

// archiverNode returns the node as the archiver of the first destination sees it.
func (n *testNode) archiverNode() *archiverNode {
	return &archiverNode{archives: n.a, term: n.session, dest: n.dest()}
}

// owner returns the record of the first destination, or the zero value.
func (n *testNode) owner() owner.Owner {
	n.t.Helper()
	o, err := owner.Read(n.ctx, n.store())
	if !errors.Is(err, owner.ErrNone) {
		testenv.Must(n.t, err)
	}
	return o
}

// record replaces the record of the first destination with one that this node's token proves.
func (n *testNode) record(o owner.Owner) {
	n.t.Helper()
	testenv.Must(n.t, n.owner().Replace(n.ctx, n.store(), o, n.a.Keys()...))
}

// termRecord returns the record that a primary with this node's ID writes in an epoch.
func termRecord(epoch uint64, address string) owner.Owner {
	return owner.Owner{Cluster: "c", Epoch: epoch, Members: []owner.Member{{Name: "n", Address: address}},
		Term: owner.Term{Began: 1, Node: "n", Since: time.Unix(int64(epoch), 0)}}
}

// wantRefusal fails the test unless do fails with the given text and leaves the record of the owner unchanged.
func (n *testNode) wantRefusal(text string, do func() error) {
	n.t.Helper()
	describe := func() string { b, _ := json.Marshal(n.owner()); return string(b) }
	before := describe()
	wantError(n.t, do(), text)
	if after := describe(); after != before {
		n.t.Errorf("the record changed from %s to %s", before, after)
	}
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got error %v, want %q", err, text)
	}
}

// startUploads adds a segment to an epoch of the database "busy" every second, like a primary behind a firewall.
func (n *testNode) startUploads(epoch walstream.Epoch) {
	st := n.store()
	n.background(func(ctx context.Context) error {
		for txid := walstream.TXID(2); store.Pause(ctx, time.Second) == nil; txid++ {
			key := layout.EpochFolder("busy", epoch, false).Key(layout.Segment{Min: txid, Max: txid})
			if err := st.Put(ctx, key, store.Bytes(nil), nil); err != nil {
				return err
			}
		}
		return nil
	})
}

// startRival answers at rivalAddress as a member of cluster "c" with this node's token.
func (n *testNode) startRival() {
	credentials, err := secure.NewCredentials(n.tokens[0], "0123456789abcdef0123456789abcdef")
	testenv.Must(n.t, err)
	var sockets network.Network = virtualtest.NetworkOf(n.t).Start("127.0.0.2")
	l, err := sockets.Listen(n.ctx, net.ListenConfig{}, rivalAddress)
	testenv.Must(n.t, err)
	context.AfterFunc(n.ctx, func() { l.Close() })
	secured := secure.RingOf(credentials).ServerConfig(func() []string { return []string{rpc.Protocol} })
	server := rpc.NewServer(n.a.Logger)
	server.Handle(bootstrapvote.MethodMeet, func(context.Context, string, []byte) (any, error) {
		return bootstrapvote.MeetAnswer{Cluster: "c"}, nil
	})
	n.onCall = func(string) (any, error) { return member.PingAnswer{Life: "rival"}, nil }
	n.background(func(ctx context.Context) error {
		for {
			conn, err := l.Accept()
			if err != nil {
				return err
			}
			server.Serve(ctx, tls.Server(conn, secured), "")
			conn.Close()
		}
	})
}

func (n *testNode) ID() string                    { return n.state.ClusterID }
func (n *testNode) Self() string                  { return "n" }
func (n *testNode) Address() string               { return ownAddress }
func (n *testNode) GossipIP() string              { return n.ip }
func (n *testNode) Tokens() []secure.Token        { return n.tokens }
func (n *testNode) State() *state.State           { return n.state }
func (n *testNode) Changed() <-chan struct{}      { return nil }
func (n *testNode) SoleVoter() bool               { return !n.otherVoters }
func (n *testNode) LivedThrough(time.Time) bool   { return false }
func (n *testNode) CheckRecovery(context.Context) {}
func (n *testNode) Session() *role.Session        { return n.session }
func (n *testNode) Archive() settings.Archive     { return n.declared }
func (n *testNode) Members() []settings.Member    { return n.members }

func (n *testNode) SetArchive(context.Context, string, json.RawMessage) error { return nil }

func (n *testNode) GoBeyond(_ context.Context, epoch uint64) error {
	n.beyond = epoch
	return errors.New("the term has ended")
}

func (n *testNode) Bootstrap(_ context.Context, from cluster.Origin) error {
	n.origin = &from
	return nil
}

func (n *testNode) Call(_ context.Context, _, method string, _, out any) error {
	answer, err := n.onCall(method)
	text, _ := json.Marshal(answer)
	return errors.Join(err, json.Unmarshal(text, out))
}

func (n *testNode) CallAddress(ctx context.Context, address, method string, in, out any) error {
	return n.Call(ctx, address, method, in, out)
}

func (n *testNode) Current() cluster.Role {
	if n.session == nil || n.deposed.Load() {
		return cluster.RoleFollower
	}
	return cluster.RolePrimary
}

func (n *testNode) Serving(context.Context) (*role.Session, error) {
	if n.session == nil {
		return nil, api.ErrNotPrimary
	}
	return n.session, nil
}

// cases runs each function in virtual time with a new node that has the given destinations.
func cases(t *testing.T, all map[string]func(*testing.T, *testNode), urls ...string) {
	for name, test := range all {
		virtualtest.RunSub(t, name, func(t *testing.T) { test(t, newTestNode(t, urls...)) })
	}
}
