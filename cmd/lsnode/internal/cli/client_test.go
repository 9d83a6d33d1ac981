package cli

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/core/events"
	"github.com/lsnode/lsnode/internal/core/httpapi"
	"github.com/lsnode/lsnode/internal/core/notices"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/ports"
	"github.com/lsnode/lsnode/walstream"
)

// fakeNode is a fake backend for a real API server.
type fakeNode struct {
	switchoverDeadline atomic.Pointer[time.Time]

	httpapi.Backend // nil; the tests call only the methods below

	address     string
	dataDir     string
	events      *events.Log
	wait        func(ctx context.Context, db string) error
	onOperation func(what string) error
	readyErr    error

	mu         sync.Mutex
	status     api.Status // guarded by mu
	history    api.History
	operations []string // guarded by mu
}

// readAddress returns the HTTP address that a node has recorded in its data directory.
func readAddress(dataDir string) (string, error) {
	e, err := api.ReadEndpoint(dataDir)
	return e.Address, err
}

func (n *fakeNode) Ready() error { return n.readyErr }

func (n *fakeNode) Status(context.Context) api.Status {
	n.mu.Lock()
	defer n.mu.Unlock()
	st := n.status
	if st.Notices == nil {
		st.Notices = notices.Of(st)
	}
	return st
}

func (n *fakeNode) Wait(ctx context.Context, db string, _ walstream.Position) error {
	return n.wait(ctx, db)
}

func (n *fakeNode) record(what string) error {
	n.mu.Lock()
	n.operations = append(n.operations, what)
	n.mu.Unlock()
	if n.onOperation == nil {
		return nil
	}
	return n.onOperation(what)
}

func (n *fakeNode) Pause(context.Context) error  { return n.record("pause") }
func (n *fakeNode) Resume(context.Context) error { return n.record("resume") }
func (n *fakeNode) Register(_ context.Context, db, path string) error {
	return n.record("register " + db + " " + path)
}
func (n *fakeNode) Unregister(_ context.Context, db string) error {
	return n.record("unregister " + db)
}
func (n *fakeNode) Reseed(_ context.Context, node string) error { return n.record("reseed " + node) }

func (n *fakeNode) RotateToken(_ context.Context, r api.Rotate) (api.Rotated, error) {
	return api.Rotated{KeyID: "0123456789abcdef", Cancelled: r.Cancel}, n.record(fmt.Sprintf("rotate %s %t %t", r.Token, r.Force, r.Cancel))
}

func (n *fakeNode) recorded() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.operations
}

func (n *fakeNode) Switchover(ctx context.Context, to string) error {
	deadline, _ := ctx.Deadline()
	n.switchoverDeadline.Store(&deadline)
	return n.record("switchover " + to)
}
func (n *fakeNode) Sync(_ context.Context, db string) (api.Synced, error) {
	return api.Synced{Bookmark: "lsb1-x", TXID: "0000000000000007", Nodes: []string{"n1", "n2"}}, n.record("sync " + db)
}
func (n *fakeNode) Verify(_ context.Context, db string, deep bool) (api.Verified, error) {
	v := api.Verified{Database: db, TXID: "0000000000000007", Nodes: []api.VerifiedNode{{Node: "n1", Equal: true, TXID: "0000000000000007"}}}
	if deep {
		v.Nodes = append(v.Nodes, api.VerifiedNode{Node: "n2", TXID: "0000000000000007", Damaged: 1, Pages: map[uint32]string{3: "torn"}, Repaired: true})
	}
	return v, n.record(fmt.Sprintf("verify %s %t", db, deep))
}
func (n *fakeNode) Rollback(_ context.Context, db string, to api.Point, preview bool) (api.RolledBack, error) {
	back := api.RolledBack{Database: db, From: "0000000000000012", To: "0000000000000010", Time: "2026-05-06T07:08:09Z", Tenant: db == "acme"}
	if db == "migrated" {
		back.Undone = &api.Undone{Tasks: []api.UndoneTask{{ID: "v2", Command: "rake db:migrate"}}}
	}
	if !preview {
		back.TXID, back.Bookmark, back.Pages = "0000000000000013", rollbackBookmark, 4
	}
	return back, n.record(fmt.Sprintf("rollback %s %s %s %t", db, to.TXID, to.Time.UTC().Format(time.RFC3339), preview))
}
func (n *fakeNode) Snapshot(_ context.Context, db string) (api.Snapshotted, error) {
	return api.Snapshotted{Database: db, TXID: "0000000000000012", Checksum: "8000000000000001", Archive: "file:///a"}, n.record("snapshot " + db)
}
func (n *fakeNode) Leave(context.Context) error                 { return n.record("leave") }
func (n *fakeNode) Remove(_ context.Context, node string) error { return n.record("remove " + node) }

// startNode starts a fakeNode that accepts token. Like a real node, it writes its address and token to its
// data directory.
func startNode(t *testing.T, token string, status api.Status) *fakeNode {
	t.Helper()
	return startNodeTLS(t, nil, token, status)
}

// startNodeTLS starts a fakeNode that accepts token, and serves TLS if tlsConfig is not nil.
func startNodeTLS(t *testing.T, tlsConfig *tls.Config, token string, status api.Status) *fakeNode {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	log, err := events.Open(events.Options{Node: "n1"})
	if err != nil {
		t.Fatal(err)
	}
	n := &fakeNode{address: ln.Addr().String(), dataDir: t.TempDir(), status: status, events: log}
	writeFile(t, filepath.Join(n.dataDir, api.TokenFile), token+"\n")
	if err := api.WriteEndpoint(n.dataDir, api.Endpoint{Address: ln.Addr().String()}); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() {
		done <- httpapi.New(httpapi.Config{Backend: n, Tokens: func() []string { return []string{token} }, Events: log, TLS: tlsConfig, Logger: slog.New(slog.DiscardHandler)}).Run(ctx, ln)
	}()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return n
}

// tableStatus returns a status that exercises most parts of the text output.
func tableStatus() api.Status {
	return api.Status{
		Cluster: "c1", Node: "n1", ID: "id1", Role: api.RolePrimary, Epoch: 3, Primary: "n1",
		Paused: &api.Pause{Since: "2026-05-06 07:08:09", By: "n1"},
		Nodes: []api.Node{
			{Name: "n1", ID: "id1", Address: "10.0.0.1:7400", HTTP: "127.0.0.1:7480", Role: api.RolePrimary, Voter: true, Alive: true, Version: "v1.2.3"},
			{Name: "replica\x1b[2J", ID: "id2", Address: "10.0.0.2:7400"},
		},
		Databases: []api.Database{
			{Name: "app", Path: "/srv/app.db", Epoch: 3, TXID: "0000000000000123", SyncedTXID: "0000000000000120", State: api.StatePrimary, WALBytes: 4152,
				Changes: &api.ChangesList{TXID: "0000000000000120", Receivers: []api.ChangesReceiver{
					{Name: "crm", URL: "https://crm.example", TXID: "0000000000000100", Error: "it answered 500 Internal Server Error", Since: time.Date(2026, 5, 6, 7, 8, 9, 0, time.Local).Format(time.RFC3339)},
					{Name: "shop", URL: "nats://nats.example:4222/shop"},
				}}},
			{Name: "b", Path: "/srv/b.db", Epoch: 2, TXID: "000000000000000a", State: api.StateStreaming, LagMS: 0.44, WALBytes: 4_152_000, Quarantined: 2, DamagedPages: 3},
			{Name: "c", Path: "/srv/c.db", State: api.StateCatchingUp, LagMS: 75_250, LagTXIDs: 9000, WALBytes: 12_300_000_000},
			{Name: "d", Path: "/srv/d.db", State: api.StateRefused, Error: "it is encrypted\nor no database"},
		},
	}
}

// "lsnode status" warns if the nodes run different versions. It asks the operator to upgrade this node if
// another node is newer.
func TestStatusVersions(t *testing.T) {
	t.Parallel()
	st := tableStatus()
	differ, loud := "The nodes run different versions: v1.2.3, v1.10.0", "UPGRADE THIS NODE: n3 runs a newer version"
	for _, tt := range []struct {
		other       string
		newer       []string
		say, saynot []string
	}{
		{"v1.2.3", nil, nil, []string{"different", "UPGRADE"}},
		{"v1.10.0", nil, []string{differ}, []string{"UPGRADE"}},
		{"v1.10.0", []string{"n3"}, []string{differ, loud}, nil},
	} {
		st.Newer = tt.newer
		st.Nodes = append(st.Nodes[:2:2], api.Node{Name: "n3", ID: "id3", Alive: true, Version: tt.other})
		got := call(t, nil, nil, "status", "--data-dir", startNode(t, "lsn1-a", st).dataDir)
		for _, text := range tt.say {
			if !strings.Contains(got.out, text) {
				t.Errorf("%s, newer %v: does not say %q:\n%s", tt.other, tt.newer, text, got.out)
			}
		}
		for _, text := range tt.saynot {
			if strings.Contains(got.out, text) {
				t.Errorf("%s, newer %v: says %q:\n%s", tt.other, tt.newer, text, got.out)
			}
		}
	}
}

// The text output of "status" matches the golden files in testdata and has a table for each archive
// destination. Run with LSNODE_GOLDEN=1 to regenerate the files.
func TestStatusTable(t *testing.T) {
	t.Parallel()
	lagging := tableStatus()
	lagging.Archive = api.Archive{URL: "file:///a", State: api.ArchiveFailing, Databases: []api.ArchiveDatabase{
		{Name: "app", TXID: "0000000000000120", At: time.Date(2026, 5, 6, 7, 8, 9, 0, time.Local).Format(time.RFC3339Nano), Backlog: 3, BacklogBytes: 12_300, BacklogSeconds: 62.5, Error: "upload failed\nit is\rfull",
			ProvenTXID: "000000000000011f", ProvenAt: time.Date(2026, 5, 6, 7, 8, 0, 0, time.Local).Format(time.RFC3339),
			TestedTXID: "0000000000000007", TestedAt: time.Date(2026, 5, 1, 2, 3, 4, 0, time.Local).Format(time.RFC3339)},
		{Name: "b"},
	}}
	for name, st := range map[string]api.Status{
		"status.txt": tableStatus(),
		"empty.txt":  {Cluster: "c1", Node: "n1", Role: api.RoleFenced},
	} {
		n := startNode(t, "lsn1-a", st)
		got := call(t, nil, nil, "status", "--data-dir", n.dataDir)
		golden := filepath.Join("testdata", name)
		if os.Getenv("LSNODE_GOLDEN") == "1" {
			writeFile(t, golden, got.out)
		}
		want, err := os.ReadFile(golden)
		if err != nil {
			t.Fatal(err)
		}
		if got.code != 0 || got.out != string(want) {
			t.Errorf("%s: exit status %d\n%s%s", name, got.code, got.out, got.err)
		}
	}
	n := startNode(t, "lsn1-a", lagging)
	want := `
archive file:///a: failing
DATABASE  ARCHIVED  OF                       BACKLOG           WAITING  PROVEN                              TESTED
app       288       2026-05-06 07:08:09.000  3 commits, 12 kB  1m2.5s   up to 287, 2026-05-06 07:08:00.000  up to 7, 2026-05-01 02:03:04.000
b         -         -                        -                 -        -                                   -

archive of app: upload failed; it is?full
`
	if got := call(t, nil, nil, "status", "--data-dir", n.dataDir); !strings.HasSuffix(got.out, want) {
		t.Error(got.out)
	}

	both := api.Archive{URL: "file:///a", State: api.ArchiveFailing, Databases: lagging.Archive.Databases, Places: []api.ArchivePlace{
		{URL: "file:///a", State: api.ArchiveFailing, Databases: []api.ArchiveDatabase{{Name: "app", Error: "it is full"}}},
		{URL: "file:///b", State: api.ArchiveOK, Databases: []api.ArchiveDatabase{{Name: "app", TXID: "0000000000000120"}}},
	}}
	n = startNode(t, "lsn1-a", api.Status{Archive: both})
	want = `
archive file:///a: failing
DATABASE  ARCHIVED  OF  BACKLOG  WAITING  PROVEN  TESTED
app       -         -   -        -        -       -

archive of app: it is full

archive file:///b: ok
DATABASE  ARCHIVED  OF  BACKLOG  WAITING  PROVEN  TESTED
app       288       -   -        -        -       -
`
	if got := call(t, nil, nil, "status", "--data-dir", n.dataDir); !strings.HasSuffix(got.out, want) {
		t.Error(got.out)
	}
}

func TestStatusShowsNATS(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ wrong, want string }{
		{"", ""},
		{"publish on nats://n:4222: no", "\nthis node cannot use the NATS server: publish on nats://n:4222: no\n"},
	} {
		n := startNode(t, "lsn1-a", api.Status{NATS: &api.NATS{URL: "nats://n:4222", Error: tt.wrong}})
		got := call(t, nil, nil, "status", "--data-dir", n.dataDir)
		if strings.Contains(got.out, "NATS") != (tt.want != "") || !strings.Contains(got.out, tt.want) {
			t.Errorf("%q: %s", tt.wrong, got.out)
		}
	}
}

// The status table shows a percentage for a replica that is being seeded or repaired.
func TestStatusShowsProgress(t *testing.T) {
	t.Parallel()
	n := startNode(t, "lsn1-a", api.Status{Databases: []api.Database{
		{Name: "app", State: api.StateSeeding, Progress: &api.Progress{Done: 299, Total: 600, Unit: "pages"}},
		{Name: "b", State: api.StateRepairing, Progress: &api.Progress{Done: 7, Total: 5, Unit: "bytes"}},
	}})
	got := call(t, nil, nil, "status", "--data-dir", n.dataDir)
	if !strings.Contains(got.out, "\napp       seeding 49%     ") || !strings.Contains(got.out, "\nb         repairing 100%  ") {
		t.Error(got.out)
	}
	if colorOf("seeding 49%") != yellow {
		t.Error("its colour is not that of seeding")
	}
}

// "status --json" prints the node's response, whether the node is selected by flags or by the environment.
func TestStatusJSON(t *testing.T) {
	t.Parallel()
	n := startNode(t, "lsn1-a", tableStatus())
	for _, args := range [][]string{{"--data-dir", n.dataDir}, {"--http", n.address}, {"--http", "127.0.0.1:1", "--data-dir", n.dataDir}} {
		got := call(t, nil, nil, append([]string{"status", "--json"}, args...)...)
		var st api.Status
		if err := json.Unmarshal([]byte(got.out), &st); err != nil || got.code != 0 || got.err != "" {
			t.Fatalf("%v: %+v, %v", args, got, err)
		}
		if !reflect.DeepEqual(st.Databases, tableStatus().Databases) || st.Archive.State != api.ArchiveOff {
			t.Errorf("%v: %+v", args, st)
		}
	}
	if got := call(t, []string{"LSNODE_DATA_DIR=" + n.dataDir, "LSNODE_JSON=1"}, nil, "status"); !strings.HasPrefix(got.out, "{") {
		t.Errorf("%+v", got)
	}
}

func TestWait(t *testing.T) {
	t.Parallel()
	n := startNode(t, "lsn1-a", api.Status{})
	n.wait = func(ctx context.Context, db string) error {
		switch db {
		case "gone":
			return fmt.Errorf("epoch 2: %w", api.ErrLineLost)
		case "slow":
			<-ctx.Done()
			return ctx.Err()
		}
		return nil
	}
	bookmark := walstream.Position{Epoch: 1, TXID: 2}.Bookmark()
	for _, tt := range []struct {
		db   string
		code int
		err  string
	}{
		{"app", 0, ""},
		{"gone", 1, "lsnode: wait for gone: epoch 2: that commit was lost in a failover or recovery\n"},
		{"slow", 1, "lsnode: wait for slow: transaction 0000000000000002 of slow is not visible within 20ms\n"},
	} {
		got := call(t, nil, nil, "wait", tt.db, bookmark, "--timeout", "20ms", "--data-dir", n.dataDir)
		if got.code != tt.code || got.err != tt.err || got.out != "" {
			t.Errorf("%s: %+v", tt.db, got)
		}
	}
}

func TestChanges(t *testing.T) {
	t.Parallel()
	n := startNode(t, "lsn1-a", tableStatus())
	for _, tt := range []struct{ args, done, out, err string }{
		{"switchover --to n2", "switchover n2", "n1\n", "n1 is now the primary.\n"},
		{"switchover", "switchover ", "n1\n", "n1 is now the primary.\n"},
		{"remove n2", "remove n2", "", "n2 is no longer a member. Its replicas stay read-only until you run \"lsnode release PATH\" on its host.\n"},
		{"pause", "pause", "", "Failover is paused: if the primary fails, no other node takes over until you run lsnode resume.\n"},
		{"resume", "resume", "", "Automatic failover is enabled.\n"},
		{"reseed n2", "reseed n2", "", "The replicas on n2 are reseeded from the primary.\n"},
		{"register main=/srv/m.db", "register main /srv/m.db", "main\n", ""},
		{"unregister app", "unregister app", "", "app is no longer replicated. Its files stay read-only on all nodes; to make one an ordinary database again, run:\n  lsnode release /srv/app.db\n"},
		{"leave", "leave", "", "n1 has left the cluster. Its replicas stay read-only; to make one an ordinary database again, run:\n" +
			"  lsnode release /srv/app.db\n  lsnode release /srv/b.db\n  lsnode release /srv/c.db\n" +
			"These files are not replicas, so their rows may exist only on this host:\n  /srv/d.db\n"},
	} {
		before := len(n.recorded())
		got := call(t, nil, nil, append(strings.Fields(tt.args), "--data-dir", n.dataDir)...)
		if got.code != 0 || got.out != tt.out || got.err != tt.err || !reflect.DeepEqual(n.recorded()[before:], []string{tt.done}) {
			t.Errorf("%s: %+v, node did %q", tt.args, got, n.recorded()[before:])
		}
	}
	wrong := writeFile(t, filepath.Join(t.TempDir(), "token"), "lsn1-b")
	before := len(n.recorded())
	got := call(t, nil, nil, "leave", "--http", n.address, "--token-file", wrong)
	if got.code != 1 || !strings.HasSuffix(got.err, "the token belongs to another cluster\n") || len(n.recorded()) != before {
		t.Errorf("with another token: %+v", got)
	}
	n.onOperation = func(what string) error { return fmt.Errorf("%s: %w: n2 is behind", what, api.ErrRefused) }
	if got := call(t, nil, nil, "switchover", "--to", "n2", "--data-dir", n.dataDir); got.code != 1 || got.err != "lsnode: switch over: switchover n2: refused: n2 is behind\n" {
		t.Errorf("refused: %+v", got)
	}
}

// "lsnode rollback" shows a preview and, once the user confirms, rolls back to exactly the previewed commit.
func TestRollback(t *testing.T) {
	t.Parallel()
	n := startNode(t, "lsn1-a", api.Status{})
	const preview, really = "rollback app 0000000000000000 2026-05-06T07:10:00Z true", "rollback app 0000000000000010 0001-01-01T00:00:00Z false"
	for _, tt := range []struct {
		args, in string
		done     []string
		code     int
		out, err string
	}{
		{"--timestamp 2026-05-06T07:10:00Z", "yes\n", []string{preview, really}, 0, rollbackBookmark + "\n", "app is at commit 18. Rolling back to commit 16 ("},
		{"--timestamp 2026-05-06T07:10:00Z", "no\n", []string{preview}, 1, "", "2 commits"},
		{"--timestamp 2026-05-06T07:10:00Z", "", []string{preview}, 1, "", "not confirmed"},
		{"--txid 16 --yes", "", []string{really}, 0, rollbackBookmark + "\n", "commit 19 changed 4 pages. To undo this, roll back to commit 18."},
		{"--yes", "", nil, 2, "", "pass --timestamp T or --txid X"},
		{"--yes --txid 1 --timestamp 1h", "", nil, 2, "", "cannot be used together"},
		{"--yes --txid x", "", nil, 2, "", "invalid transaction ID \"x\"; use 16 hex digits or a decimal number"},
	} {
		before := len(n.recorded())
		got := callWithInput(t, tt.in, nil, nil, append(strings.Fields("rollback app "+tt.args), "--data-dir", n.dataDir)...)
		if done := n.recorded()[before:]; got.code != tt.code || got.out != tt.out || !strings.Contains(got.err, tt.err) || !slices.Equal(done, tt.done) {
			t.Errorf("%s: %+v, node did %q", tt.args, got, done)
		}
	}
}

func TestHealth(t *testing.T) {
	t.Parallel()
	n := startNode(t, "lsn1-a", api.Status{})
	if got := call(t, nil, nil, "health", "--data-dir", n.dataDir); got.code != 0 || got.out != "ready\n" {
		t.Errorf("%+v", got)
	}
	n.readyErr = errors.New("database app is seeding")
	if got := call(t, nil, nil, "health", "--http", n.address); got.code != 1 || got.out != "" || got.err != "lsnode: check health: database app is seeding\n" {
		t.Errorf("not ready: %+v", got)
	}
	// A node that is waiting for its database to be created is healthy. Otherwise an orchestrator that waits
	// for a healthy node would never start the application.
	n.readyErr = &api.Error{Message: "waiting for the application to create app", Unmade: []string{"app"}}
	if got := call(t, nil, nil, "health", "--http", n.address); got.code != 0 || got.out != "ready, waiting for the application to create app\n" {
		t.Errorf("nobody has made the database yet: %+v", got)
	}
}

// "token new" generates a valid cluster token. With -o it writes the token to a file instead of printing it.
// A second run reports that the file already contains a token.
func TestTokenNew(t *testing.T) {
	t.Parallel()
	shown := call(t, nil, nil, "token", "new")
	if _, err := secure.ParseToken(shown.out); err != nil || shown.code != 0 {
		t.Errorf("%+v: %v", shown, err)
	}
	path := filepath.Join(t.TempDir(), "token")
	if got := call(t, nil, nil, "token", "new", "-o", path); got.code != 0 || got.out != "" || got.err != "" {
		t.Errorf("%+v", got)
	}
	if _, err := secure.LoadToken(path); err != nil {
		t.Error(err)
	}
	if got := call(t, nil, nil, "token", "new", "-o", path); got.code != 0 || got.out != "" || !strings.Contains(got.err, "already contains a token") {
		t.Errorf("again: %+v", got)
	}
}

// "token new --for-http" generates an HTTP token, which is not valid as a cluster token.
func TestTokenNewForHTTP(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	admins, readers := filepath.Join(dir, "admins"), filepath.Join(dir, "readers")
	if got := call(t, nil, nil, "token", "new", "--for-http", "-o", admins); got.code != 0 || got.out != "" || got.err != "" {
		t.Errorf("%+v", got)
	}
	shown := call(t, nil, nil, "token", "new", "--for-http")
	writeFile(t, readers, shown.out)
	if tokens, err := httpapi.LoadTokens(admins, readers); err != nil || len(tokens.Admin) != 1 || len(tokens.Read) != 1 {
		t.Errorf("%+v, %v", tokens, err)
	}
	if _, err := secure.ParseToken(shown.out); err == nil {
		t.Errorf("%s is a cluster's token", shown.out)
	}
	if _, err := secure.LoadToken(admins); err == nil {
		t.Errorf("%s holds a cluster's token", admins)
	}
}

func TestNodeIsNotRunning(t *testing.T) {
	t.Parallel()
	address, err := ports.Address()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := api.WriteEndpoint(dir, api.Endpoint{Address: net.TCPAddrFromAddrPort(netip.MustParseAddrPort(address)).String()}); err != nil {
		t.Fatal(err)
	}
	got := call(t, nil, nil, "status", "--data-dir", dir)
	if got.code != 1 || !strings.HasSuffix(got.err, "connection refused; the node of "+dir+" is not running\n") {
		t.Errorf("%+v", got)
	}
	got = call(t, nil, nil, "status", "--http", address)
	if got.code != 1 || !strings.Contains(got.err, "no node is listening there, so pass the node's --data-dir or its --http address") {
		t.Errorf("%+v", got)
	}
}

// "lsnode verify" fails if it finds damage, even damage that has been repaired.
func TestVerify(t *testing.T) {
	t.Parallel()
	n := startNode(t, "lsn1-a", api.Status{Node: "n1", Databases: []api.Database{{Name: "app"}}})
	got := call(t, nil, nil, "verify", "--data-dir", n.dataDir)
	if got.code != 0 || !strings.Contains(got.out, "equal") {
		t.Errorf("verify: %+v", got)
	}
	got = call(t, nil, nil, "verify", "app", "--deep", "--data-dir", n.dataDir)
	if got.code != 1 || !strings.Contains(got.out, "damaged, repaired") || !strings.Contains(got.out, "app on n2: page 3: torn") {
		t.Errorf("verify --deep: %+v", got)
	}
}

func (n *fakeNode) Drill(ctx context.Context) (api.Killed, error) {
	return api.Killed{Node: "n1", Epoch: 3}, n.record("drill")
}

func (n *fakeNode) History(context.Context) api.History { return n.history }

func (n *fakeNode) Overview(ctx context.Context) api.Overview {
	return api.Overview{Status: n.Status(ctx)}
}
