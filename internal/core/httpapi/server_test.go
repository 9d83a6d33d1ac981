package httpapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

const testToken = "lsn1-test"

// fakeBackend is a Backend whose behavior is set by its fields. Each test sets the fields that it needs.
type fakeBackend struct {
	status  api.Status
	history api.History
	ready   error
	wait    func(ctx context.Context, db string, pos walstream.Position) error
	change  func(ctx context.Context, what string) error
	// changes counts the operations requested of the backend, such as Switchover, Sync and Verify. Status
	// queries and Wait do not count.
	changes atomic.Int64
	open    atomic.Int64 // how long the fake node claims to have been writable, in milliseconds
}

func (b *fakeBackend) Status(context.Context) api.Status { return b.status }
func (b *fakeBackend) Ready() error                      { return b.ready }

func (b *fakeBackend) Wait(ctx context.Context, db string, pos walstream.Position) error {
	return b.wait(ctx, db, pos)
}

func (b *fakeBackend) do(ctx context.Context, what string) error {
	b.changes.Add(1)
	if b.change == nil {
		return nil
	}
	return b.change(ctx, what)
}

func (b *fakeBackend) Switchover(ctx context.Context, to string) error {
	return b.do(ctx, "switchover "+to)
}
func (b *fakeBackend) Sync(ctx context.Context, db string) (api.Synced, error) {
	err := b.do(ctx, "sync "+db)
	return api.Synced{Bookmark: "lsb1-x", TXID: "0000000000000007", Nodes: []string{"n1", "n2"}, OpenMS: b.open.Load()}, err
}
func (b *fakeBackend) Verify(ctx context.Context, db string, deep bool) (api.Verified, error) {
	err := b.do(ctx, fmt.Sprintf("verify %s %t", db, deep))
	return api.Verified{Database: db, TXID: "0000000000000007", Nodes: []api.VerifiedNode{{Node: "n1", Equal: true}}}, err
}
func (b *fakeBackend) Rollback(ctx context.Context, db string, to api.Point, preview bool) (api.RolledBack, error) {
	err := b.do(ctx, fmt.Sprintf("rollback %s %s %s %t", db, to.TXID, to.Time.Format(time.RFC3339), preview))
	back := api.RolledBack{Database: db, From: "0000000000000009", To: "0000000000000007", Time: "2006-01-02T15:04:05Z"}
	if to.Before {
		back.To = "0000000000000006"
	}
	return back, err
}
func (b *fakeBackend) Snapshot(ctx context.Context, db string) (api.Snapshotted, error) {
	return api.Snapshotted{Database: db, TXID: "0000000000000007", Checksum: "8000000000000001", Archive: "file:///a"}, b.do(ctx, "snapshot "+db)
}
func (b *fakeBackend) SnapshotToNewDisk(ctx context.Context, db string) (api.Snapshotted, error) {
	return api.Snapshotted{Database: db}, b.do(ctx, "snapshot to new disk "+db)
}
func (b *fakeBackend) Archived(ctx context.Context, db string) error {
	return b.do(ctx, "archived "+db)
}
func (b *fakeBackend) TestArchive(ctx context.Context, db string) (api.ArchiveTested, error) {
	return api.ArchiveTested{Database: db, TXID: "0000000000000007", Archive: "file:///a"}, b.do(ctx, "test "+db)
}
func (b *fakeBackend) Pause(ctx context.Context) error  { return b.do(ctx, "pause") }
func (b *fakeBackend) Resume(ctx context.Context) error { return b.do(ctx, "resume") }
func (b *fakeBackend) Register(ctx context.Context, db, path string) error {
	return b.do(ctx, "register "+db+" "+path)
}
func (b *fakeBackend) Unregister(ctx context.Context, db string) error {
	return b.do(ctx, "unregister "+db)
}
func (b *fakeBackend) Delete(ctx context.Context, db string) (api.Deleted, error) {
	return api.Deleted{Database: db}, b.do(ctx, "delete "+db)
}
func (b *fakeBackend) Reseed(ctx context.Context, node string) error {
	return b.do(ctx, "reseed "+node)
}
func (b *fakeBackend) RotateToken(ctx context.Context, r api.Rotate) (api.Rotated, error) {
	return api.Rotated{KeyID: "0123456789abcdef", Left: []string{"n3"}}, b.do(ctx, fmt.Sprintf("rotate %s %t %t", r.Token, r.Force, r.Cancel))
}
func (b *fakeBackend) Leave(ctx context.Context) error { return b.do(ctx, "leave") }
func (b *fakeBackend) Remove(ctx context.Context, node string) error {
	return b.do(ctx, "remove "+node)
}

func follower(databases ...api.Database) api.Status {
	return api.Status{Cluster: "c1", Node: "n2", ID: "id2", Role: api.RoleFollower, Epoch: 3, Primary: "n1", Databases: databases}
}

func streaming(lagMS float64) api.Database {
	return api.Database{Name: "app", Path: "/data/app.db", Epoch: 3, TXID: "0000000000000123", State: api.StateStreaming, LagMS: lagMS}
}

func serveRequest(t *testing.T, b *fakeBackend, method, target string, header ...string) *httptest.ResponseRecorder {
	t.Helper()
	s := New(Config{Backend: b, Tokens: clusterTokens(testToken), Logger: slog.New(slog.DiscardHandler)})
	r := httptest.NewRequest(method, target, nil)
	for _, h := range header {
		name, value, _ := strings.Cut(h, ": ")
		r.Header.Set(name, value)
	}
	w := httptest.NewRecorder()
	s.Handler().ServeHTTP(w, r)
	return w
}

func TestReading(t *testing.T) {
	primary := api.Status{Node: "n1", Role: api.RolePrimary, Epoch: 3, Primary: "n1"}
	repairing := streaming(0)
	repairing.State = api.StateRepairing
	tests := []struct {
		name   string
		b      *fakeBackend
		method string
		target string
		code   int
		body   string
	}{
		{"alive", &fakeBackend{}, "GET", "/livez", 200, `{"status":"ok"}`},
		{"ready", &fakeBackend{}, "GET", "/readyz", 200, `{"status":"ready"}`},
		{"not ready", &fakeBackend{ready: errors.New("database app is seeding")}, "GET", "/readyz", 503, `{"error":"database app is seeding"}`},
		{"not made yet", &fakeBackend{ready: &api.Error{Message: "waiting", Unmade: []string{"app"}}}, "GET", "/readyz", 503, `{"error":"waiting","unmade":["app"]}`},
		{"primary", &fakeBackend{status: primary}, "GET", "/primary", 200, `{"epoch":3,"node":"n1"}`},
		{"not primary", &fakeBackend{status: follower()}, "GET", "/primary", 503, `{"error":"n2 is follower, the primary is n1"}`},
		{"no primary", &fakeBackend{status: api.Status{Node: "n2", Role: api.RoleFenced}}, "GET", "/primary", 503, `{"error":"n2 is fenced, no primary is known"}`},
		{"candidate is no primary", &fakeBackend{status: api.Status{Node: "n2", Role: api.RoleCandidate}}, "GET", "/primary", 503, `{"error":"n2 is candidate, no primary is known"}`},
		{"replica", &fakeBackend{status: follower(streaming(900))}, "GET", "/replica", 200, `{"lag_ms":900,"node":"n2"}`},
		{"replica within lag", &fakeBackend{status: follower(streaming(900))}, "GET", "/replica?max_lag=1s", 200, `{"lag_ms":900,"node":"n2"}`},
		{"replica lags", &fakeBackend{status: follower(streaming(1100))}, "GET", "/replica?max_lag=1s", 503, `{"error":"database app lags by 1.1s, more than 1s"}`},
		{"current replica, not confirmed within the limit", &fakeBackend{status: follower(api.Database{Name: "app", State: api.StateStreaming, Unconfirmed: 900 * time.Millisecond})}, "GET", "/replica?max_lag=500ms", 503, `{"error":"database app lags by 900ms, more than 500ms"}`},
		{"replica with unknown lag", &fakeBackend{status: follower(api.Database{Name: "app", State: api.StateStreaming, LagUnknown: true})}, "GET", "/replica?max_lag=1s", 503, `{"error":"the lag of database app is not known yet"}`},
		{"replica lags in one", &fakeBackend{status: follower(streaming(0), streaming(11))}, "GET", "/replica?max_lag=10ms", 503, `{"error":"database app lags by 11ms, more than 10ms"}`},
		{"replica repairs", &fakeBackend{status: follower(repairing)}, "GET", "/replica?max_lag=1s", 503, `{"error":"database app is repairing, not streaming"}`},
		{"replica is empty", &fakeBackend{status: follower()}, "GET", "/replica", 503, `{"error":"n2 has no database yet"}`},
		{"primary is no replica", &fakeBackend{status: primary}, "GET", "/replica", 503, `{"error":"n1 is primary, not a follower"}`},
		{"bad lag", &fakeBackend{status: follower()}, "GET", "/replica?max_lag=soon", 400, `{"error":"max_lag=soon: expected a duration from 0s to 1h0m0s, such as 500ms or 5s"}`},
		{"unknown path", &fakeBackend{}, "GET", "/v1/events", 404, `{"error":"/v1/events: no such path"}`},
		{"unknown path below a known one", &fakeBackend{}, "GET", "/v1/status/x", 404, `{"error":"/v1/status/x: no such path"}`},
		{"no metrics", &fakeBackend{}, "GET", "/metrics", 404, `{"error":"/metrics: no such path"}`},
		{"wrong method", &fakeBackend{}, "DELETE", "/v1/status", 405, `{"error":"DELETE /v1/status: the method must be GET, HEAD"}`},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			w := serveRequest(t, tt.b, tt.method, tt.target)
			if w.Code != tt.code || w.Body.String() != tt.body+"\n" {
				t.Errorf("%s %s: %d %s\nwant %d %s", tt.method, tt.target, w.Code, w.Body, tt.code, tt.body)
			}
			if got := w.Header().Get("Content-Type"); got != "application/json" {
				t.Errorf("content type %q", got)
			}
		})
	}
}

// The status JSON is a stable interface, so this test pins its field names.
func TestStatusJSON(t *testing.T) {
	b := &fakeBackend{status: api.Status{
		Cluster: "c1", Node: "n1", ID: "id1", Role: api.RolePrimary, Epoch: 3, Primary: "n1",
		Nodes: []api.Node{{Name: "n1", ID: "id1", Address: "10.0.0.1:7400", HTTP: "127.0.0.1:7480", Role: api.RolePrimary, Voter: true, Alive: true}},
		Databases: []api.Database{{
			Name: "app", Path: "/data/app.db", Epoch: 3, TXID: "0000000000000123", Checksum: "8000000000000001", Bookmark: "lsb1-x",
			State: api.StatePrimary, LagMS: 0.4, SyncedTXID: "0000000000000120", WALBytes: 4152, SizeBytes: 8192, Quarantined: 2,
		}},
	}}
	const want = `{"cluster":"c1","node":"n1","id":"id1","role":"primary","epoch":3,"primary":"n1",` +
		`"nodes":[{"name":"n1","id":"id1","address":"10.0.0.1:7400","http":"127.0.0.1:7480","role":"primary","voter":true,"alive":true,"version":""}],"voters":{"may_fail":0},` +
		`"databases":[{"name":"app","path":"/data/app.db","epoch":3,"txid":"0000000000000123","checksum":"8000000000000001","bookmark":"lsb1-x",` +
		`"state":"primary","error":"","lag_ms":0.4,"lag_txids":0,` +
		`"synced_txid":"0000000000000120","wal_bytes":4152,"size_bytes":8192,"quarantined":2}],` +
		`"archive":{"url":"","state":"off","databases":[]},"guard":{"state":"off","pid":0,"restarts":0,"error":""},"disks":[],"token":{"key_id":""}}` + "\n"
	if got := serveRequest(t, b, "GET", "/v1/status").Body.String(); got != want {
		t.Errorf("got  %swant %s", got, want)
	}
	const empty = `{"cluster":"","node":"","id":"","role":"fenced","epoch":0,"primary":"","nodes":[],"voters":{"may_fail":0},"databases":[],"archive":{"url":"","state":"off","databases":[]},"guard":{"state":"off","pid":0,"restarts":0,"error":""},"disks":[],"token":{"key_id":""}}` + "\n"
	if got := serveRequest(t, &fakeBackend{status: api.Status{Role: api.RoleFenced}}, "GET", "/v1/status").Body.String(); got != empty {
		t.Errorf("got  %swant %s", got, empty)
	}
}

func TestWait(t *testing.T) {
	pos := walstream.Position{Epoch: 3, TXID: 0x123, Checksum: walstream.ChecksumFlag | 7}
	b := &fakeBackend{wait: func(ctx context.Context, db string, got walstream.Position) error {
		switch {
		case db == "gone":
			return fmt.Errorf("wait for gone: %w", api.ErrLineLost)
		case db == "slow":
			<-ctx.Done()
			return fmt.Errorf("wait for slow: %w", ctx.Err())
		case db != "app" || got != pos:
			return fmt.Errorf("wait for %s: %w", db, api.ErrUnknownDatabase)
		}
		return nil
	}}
	bookmark := pos.Bookmark()
	tests := []struct {
		target string
		code   int
		body   string
	}{
		{"/v1/databases/app/wait?bookmark=" + bookmark, 200, `{"bookmark":"` + bookmark + `","txid":"0000000000000123"}`},
		{"/v1/databases/other/wait?bookmark=" + bookmark, 404, `{"error":"wait for other: no such database"}`},
		{"/v1/databases/gone/wait?bookmark=" + bookmark, 410, `{"error":"wait for gone: that commit was lost in a failover or recovery"}`},
		{"/v1/databases/slow/wait?timeout=20ms&bookmark=" + bookmark, 504, `{"error":"transaction 0000000000000123 of slow is not visible within 20ms"}`},
		{"/v1/databases/app/wait", 400, `{"error":"bookmark: parse \"\": not a bookmark: it must begin with \"lsb1-\""}`},
		{"/v1/databases/app/wait?timeout=-1s&bookmark=" + bookmark, 400, `{"error":"timeout=-1s: expected a duration from 0s to 1h0m0s, such as 500ms or 5s"}`},
		{"/v1/databases/app/wait?timeout=2h&bookmark=" + bookmark, 400, `{"error":"timeout=2h: expected a duration from 0s to 1h0m0s, such as 500ms or 5s"}`},
	}
	for _, tt := range tests {
		if w := serveRequest(t, b, "GET", tt.target); w.Code != tt.code || w.Body.String() != tt.body+"\n" {
			t.Errorf("GET %s: %d %s\nwant %d %s", tt.target, w.Code, w.Body, tt.code, tt.body)
		}
	}
}

func TestChanging(t *testing.T) {
	auth := "Authorization: Bearer " + testToken
	nodes := []api.Node{{Name: "n6", ID: "6", Voter: true, Alive: true}, {Name: "n7", Voter: true}, {Name: "n8", Alive: true}}
	b := &fakeBackend{status: api.Status{Primary: "n2", Epoch: 4, Nodes: nodes}, change: func(_ context.Context, what string) error {
		switch what {
		case "switchover n9", "remove n9":
			return fmt.Errorf("%s: %w", what, api.ErrUnknownNode)
		case "switchover n3":
			return fmt.Errorf("%s: %w: n3 is behind", what, api.ErrRefused)
		case "remove n2":
			return fmt.Errorf("%s: %w", what, api.ErrNoPrimary)
		case "remove n4":
			return fmt.Errorf("%s: %w", what, context.DeadlineExceeded)
		case "remove n5":
			return errors.New("disk full")
		case "sync slow":
			return &api.NotSynced{Database: "slow", Position: walstream.Position{Epoch: 3, TXID: 0x123}, Nodes: []string{"n1"}, Reached: 0x120, Err: context.DeadlineExceeded}
		case "sync new":
			return &api.NotSynced{Database: "new", Position: walstream.Position{Epoch: 3, TXID: 1}, Err: context.DeadlineExceeded}
		}
		return nil
	}}
	tests := []struct {
		method, target, header string
		code                   int
		body                   string
	}{
		{"POST", "/v1/switchover", auth, 200, `{"primary":"n2","epoch":4}`},
		{"POST", "/v1/switchover?to=n2", auth, 200, `{"primary":"n2","epoch":4}`},
		{"POST", "/v1/switchover?to=n9", auth, 404, `{"error":"switchover n9: no such node"}`},
		{"POST", "/v1/switchover?to=n3", auth, 409, `{"error":"switchover n3: refused: n3 is behind"}`},
		{"POST", "/v1/databases/app/sync", "", 200, `{"bookmark":"lsb1-x","txid":"0000000000000007","nodes":["n1","n2"]}`},
		{"POST", "/v1/databases/slow/sync", "", 504, `{"error":"sync slow: transaction 0000000000000123 is not on a majority (which is at 0000000000000120); it is on n1: context deadline exceeded","synced_txid":"0000000000000120"}`},
		{"POST", "/v1/databases/new/sync", "", 504, `{"error":"sync new: transaction 0000000000000001 is not on a majority; it is on no node: context deadline exceeded"}`},
		{"POST", "/v1/leave", auth, 200, `{}`},
		{"POST", "/v1/pause", auth, 200, `{}`},
		{"POST", "/v1/resume", auth, 200, `{}`},
		{"POST", "/v1/reseed?node=n2", auth, 200, `{}`},
		{"POST", "/v1/databases/app/register?path=/srv/app.db", auth, 200, `{}`},
		{"POST", "/v1/databases/app/unregister", auth, 200, `{}`},
		{"POST", "/v1/databases/app/rollback?txid=0000000000000007", auth, 200, `{"database":"app","from":"0000000000000009","to":"0000000000000007","time":"2006-01-02T15:04:05Z","txid":"","bookmark":"","pages":0}`},
		{"POST", "/v1/databases/app/snapshot", auth, 200, `{"database":"app","txid":"0000000000000007","checksum":"8000000000000001","archive":"file:///a"}`},
		{"POST", "/v1/databases/app/test-archive", auth, 200, `{"database":"app","txid":"0000000000000007","archive":"file:///a"}`},
		{"POST", "/v1/databases/app/rollback?txid=0000000000000007&or_before=true", auth, 200, `{"database":"app","from":"0000000000000009","to":"0000000000000006","time":"2006-01-02T15:04:05Z","txid":"","bookmark":"","pages":0}`},
		{"POST", "/v1/databases/app/restart-app", auth, 400, `{"error":"restart the application: parse \"\": not a bookmark: it must begin with \"lsb1-\""}`},
		{"POST", "/v1/databases/app/rollback?txid=0000000000000007&restart=true", auth, 200, `{"database":"app","from":"0000000000000009","to":"0000000000000007","time":"2006-01-02T15:04:05Z","txid":"","bookmark":"","pages":0,"restart":{"warnings":["` + restartIgnored + `"]}}`},
		{"POST", "/v1/databases/app/rollback", auth, 400, `{"error":"rollback: specify the restore point with either ?timestamp=RFC3339 or ?txid= and 16 hex digits"}`},
		{"POST", "/v1/databases/app/rollback?txid=0000000000000007&timestamp=2006-01-02T15:04:05Z", auth, 400, `{"error":"rollback: specify the restore point with either ?timestamp=RFC3339 or ?txid= and 16 hex digits"}`},
		{"POST", "/v1/databases/app/rollback?txid=7", auth, 400, `{"error":"rollback: parse \"7\": expected 16 hex digits"}`},
		{"POST", "/v1/databases/app/rollback?txid=0000000000000000", auth, 400, `{"error":"rollback: txid must be at least 1"}`},
		{"POST", "/v1/databases/app/rollback?timestamp=yesterday", auth, 400, `{"error":"rollback: timestamp: invalid time \"yesterday\": the time has no offset; add one, as in 2006-01-02T15:04:05+01:00 or 2006-01-02T15:04:05Z"}`},
		{"POST", "/v1/remove?node=n3", auth, 200, `{}`},
		{"POST", "/v1/drill?kind=kill", auth, 200, `{"node":"n1","epoch":3}`},
		{"POST", "/v1/drill", auth, 400, `{"error":"drill: specify ?kind=kill; for a switchover, use POST /v1/switchover"}`},
		{"POST", "/v1/remove?node=n6", auth, 409, `{"error":"remove n6: the node is a live voter, and remove is meant for dead nodes; run lsnode leave on its host, or lsnode remove --force here (force=true)"}`},
		{"POST", "/v1/remove?node=6&force=true", auth, 200, `{}`},
		{"POST", "/v1/remove?node=n7", auth, 200, `{}`},
		{"POST", "/v1/remove?node=n8", auth, 200, `{}`},
		{"POST", "/v1/remove", auth, 400, `{"error":"remove: specify the node with ?node=NAME"}`},
		{"POST", "/v1/remove?node=n9", auth, 404, `{"error":"remove n9: no such node"}`},
		{"POST", "/v1/remove?node=n2", auth, 503, `{"error":"remove n2: the cluster has no primary"}`},
		{"POST", "/v1/remove?node=n4", auth, 504, `{"error":"remove n4: context deadline exceeded"}`},
		{"POST", "/v1/remove?node=n5", auth, 500, `{"error":"disk full"}`},
		{"POST", "/v1/switchover", "Authorization: bearer  " + testToken, 200, `{"primary":"n2","epoch":4}`},
	}
	for _, tt := range tests {
		if w := serveRequest(t, b, tt.method, tt.target, tt.header); w.Code != tt.code || w.Body.String() != tt.body+"\n" {
			t.Errorf("%s %s: %d %s\nwant %d %s", tt.method, tt.target, w.Code, w.Body, tt.code, tt.body)
		}
	}
}

func TestChangingNeedsTheToken(t *testing.T) {
	for _, target := range []string{"/v1/switchover", "/v1/databases/app/rollback?txid=0000000000000007", "/v1/databases/app/restart-app", "/v1/databases/app/snapshot", "/v1/databases/app/test-archive", "/v1/leave", "/v1/remove?node=n2", "/v1/drill?kind=kill",
		"/v1/pause", "/v1/resume", "/v1/reseed?node=n2", "/v1/databases/app/register?path=/x", "/v1/databases/app/unregister",
		"/v1/databases/app/backfill?sink=crm&table=t",
	} {
		for _, header := range []string{
			"X: ", "Authorization: ", "Authorization: Bearer", "Authorization: Bearer ", "Authorization: Bearer wrong",
			"Authorization: " + testToken, "Authorization: Basic " + testToken, "Authorization: Bearer " + testToken + "x",
		} {
			b := &fakeBackend{}
			w := serveRequest(t, b, "POST", target, header)
			if w.Code != 401 || b.changes.Load() != 0 || !strings.HasPrefix(w.Body.String(), `{"error":"`) {
				t.Errorf("POST %s with %q: %d %s, %d changes", target, header, w.Code, w.Body, b.changes.Load())
			}
		}
		b := &fakeBackend{}
		if w := serveRequest(t, b, "GET", target, "Authorization: Bearer "+testToken); w.Code != 405 || w.Header().Get("Allow") != "POST" || b.changes.Load() != 0 {
			t.Errorf("GET %s: %d", target, w.Code)
		}
	}
	// A server without tokens must not accept an empty token.
	b := &fakeBackend{}
	r := httptest.NewRequest("POST", "/v1/leave", nil)
	r.Header.Set("Authorization", "Bearer ")
	w := httptest.NewRecorder()
	New(Config{Backend: b}).Handler().ServeHTTP(w, r)
	if w.Code != 401 || b.changes.Load() != 0 {
		t.Errorf("without a token: %d", w.Code)
	}
}

// clusterTokens returns a Config.Tokens function for a fixed list of tokens.
func clusterTokens(of ...string) func() []string { return func() []string { return of } }

// start runs a server with cfg, after setting a test token and a silent logger in it. It returns a client and a
// function that stops the server.
func start(t *testing.T, cfg Config) (*api.Client, func() error) {
	t.Helper()
	cfg.Tokens, cfg.Logger = clusterTokens(testToken), slog.New(slog.DiscardHandler)
	return startServer(t, New(cfg))
}

// startServer runs s on a local port. It returns a client and a function that stops the server.
func startServer(t *testing.T, s *Server) (*api.Client, func() error) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx, ln) }()
	stop := func() error {
		cancel()
		select {
		case err := <-done:
			return err
		case <-time.After(20 * time.Second):
			return errors.New("the server does not stop")
		}
	}
	return &api.Client{Address: ln.Addr().String(), Token: testToken}, stop
}

// A stopping server cancels a request that waits for a commit, but lets a leave request in progress
// complete.
func TestStopping(t *testing.T) {
	waiting, stopping := make(chan struct{}), make(chan struct{})
	b := &fakeBackend{
		wait: func(ctx context.Context, _ string, _ walstream.Position) error {
			close(waiting)
			<-ctx.Done()
			return ctx.Err()
		},
		change: func(context.Context, string) error { close(waiting); <-stopping; return nil },
	}
	for _, tt := range []struct {
		name string
		call func(*api.Client) error
		code int
	}{
		{"leave", func(c *api.Client) error { return c.Leave(t.Context(), time.Minute) }, 200},
		{"wait", func(c *api.Client) error {
			_, err := c.Wait(t.Context(), "app", walstream.Position{}.Bookmark(), time.Minute)
			return err
		}, 503},
	} {
		t.Run(tt.name, func(t *testing.T) {
			waiting = make(chan struct{})
			c, stop := start(t, Config{Backend: b})
			answered := make(chan error, 1)
			go func() { answered <- tt.call(c) }()
			<-waiting
			time.AfterFunc(50*time.Millisecond, func() {
				if tt.name == "leave" {
					close(stopping)
				}
			})
			if err := stop(); err != nil {
				t.Error(err)
			}
			var e *api.Error
			switch err := <-answered; {
			case tt.code == 200 && err != nil:
				t.Errorf("answered %v", err)
			case tt.code != 200 && (!errors.As(err, &e) || e.Code != tt.code):
				t.Errorf("answered %v, want %d", err, tt.code)
			}
		})
	}
}

func TestWaitsAreBounded(t *testing.T) {
	waiting := make(chan struct{})
	b := &fakeBackend{wait: func(ctx context.Context, _ string, _ walstream.Position) error {
		waiting <- struct{}{}
		<-ctx.Done()
		return ctx.Err()
	}}
	c, stop := start(t, Config{Backend: b, MaxWaits: 1})
	bookmark := walstream.Position{}.Bookmark()
	first := make(chan error, 1)
	go func() {
		_, err := c.Wait(t.Context(), "app", bookmark, time.Minute)
		first <- err
	}()
	<-waiting
	_, err := c.Wait(t.Context(), "app", bookmark, time.Minute)
	if e := new(api.Error); !errors.As(err, &e) || e.Code != 503 {
		t.Errorf("second wait: %v, want 503", err)
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
	<-first
}

// The timeout for reading a request must not cancel a request that is waiting for a commit.
func TestWaitOutlastsTheReadTimeout(t *testing.T) {
	testenv.Extended(t, "is slow")
	t.Parallel()
	const timeout = 2 * time.Second // long enough to read a request on a busy machine
	b := &fakeBackend{wait: func(ctx context.Context, _ string, _ walstream.Position) error {
		select {
		case <-time.After(timeout + timeout/10):
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}}
	srv := httptest.NewUnstartedServer(New(Config{Backend: b}).Handler())
	srv.Config.ReadTimeout = timeout
	srv.Start()
	defer srv.Close()
	c := &api.Client{Address: srv.Listener.Addr().String()}
	if _, err := c.Wait(t.Context(), "app", walstream.Position{}.Bookmark(), time.Minute); err != nil {
		t.Error(err)
	}
}

func TestLargeRequestsAreCutOff(t *testing.T) {
	testenv.Extended(t, "is slow")
	c, stop := start(t, Config{Backend: &fakeBackend{}})
	r, err := http.NewRequest("GET", "http://"+c.Address+"/livez", nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("X-Long", strings.Repeat("x", 64<<10))
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	_, _ = io.Copy(io.Discard, resp.Body)
	_ = resp.Body.Close()
	if resp.StatusCode != http.StatusRequestHeaderFieldsTooLarge {
		t.Errorf("%s", resp.Status)
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
}

func (b *fakeBackend) Drill(ctx context.Context) (api.Killed, error) {
	return api.Killed{Node: "n1", Epoch: 3}, b.do(ctx, "")
}

func (b *fakeBackend) History(context.Context) api.History { return b.history }

func (b *fakeBackend) Overview(ctx context.Context) api.Overview {
	return api.Overview{Status: b.Status(ctx)}
}
