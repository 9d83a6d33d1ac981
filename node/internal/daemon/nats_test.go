package daemon

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// natsError returns the NATS error in the node's status.
func (r *testNode) natsError() string {
	r.t.Helper()
	var st api.Status
	if err := json.Unmarshal([]byte(r.get("/v1/status")), &st); err != nil || st.NATS == nil {
		r.t.Fatalf("status without NATS: %v", err)
	}
	return st.NATS.Error
}

// If the NATS server denies access to lsnode's subjects, the follower still gets commits by pulling them from
// the primary. Both nodes report the error until access is granted.
func TestNATSDenies(t *testing.T) {
	t.Parallel()
	allow := func(subjects string) *server.Options {
		allowed := &server.SubjectPermission{Allow: []string{subjects}}
		return &server.Options{Host: "127.0.0.1", Port: -1, NoSigs: true, NoLog: true, Users: []*server.User{
			{Username: "lsnode", Password: "x", Permissions: &server.Permissions{Publish: allowed, Subscribe: allowed}},
		}}
	}
	s, err := server.NewServer(allow("other.>"))
	testenv.Must(t, err)
	s.Start()
	t.Cleanup(s.Shutdown)
	if !s.ReadyForConnections(dbtest.Soon) {
		t.Fatal("the NATS server does not start")
	}
	url := strings.Replace(s.ClientURL(), "nats://", "nats://lsnode:x@", 1)
	dir := t.TempDir()
	path := filepath.Join(dir, "app.db")
	dbtest.CreateTable(t, path)
	n1 := start(t, Config{Name: "n1", DataDir: filepath.Join(dir, "n1"), Databases: []Database{{Path: path}}, NATS: url})
	n1.waitFor("a term as primary", func() bool { return n1.metric(`lsnode_database_state{database="app",state="primary"}`) == 1 })
	token, err := os.ReadFile(filepath.Join(dir, "n1", "cluster.token"))
	testenv.Must(t, err)
	n2 := start(t, Config{
		Name: "n2", DataDir: filepath.Join(dir, "n2"), Nonvoter: true, Token: strings.TrimSpace(string(token)), Peers: []string{n1.peer()}, NATS: url,
	})
	n2.waitFor("stream", func() bool { return n2.metric(`lsnode_database_state{database="app",state="streaming"}`) == 1 })
	dbtest.SQLite(t, path, "INSERT INTO t VALUES(1)")
	began := time.Now()
	n2.waitFor("a commit is pulled", func() bool { return n2.metric(`lsnode_database_txid{database="app"}`) == 2 })
	t.Logf("a commit was pulled within %s", time.Since(began))
	n1.waitFor("the primary tells", func() bool {
		// The server can deny only a message that it receives, and the primary drops those that precede its login.
		dbtest.SQLite(t, path, "INSERT INTO t VALUES(1)")
		return strings.HasPrefix(n1.natsError(), "publish on nats://…@127.0.0.1:")
	})
	n2.waitFor("the follower tells", func() bool { return strings.HasPrefix(n2.natsError(), "subscribe on nats://…@127.0.0.1:") })
	waitForMetric := func(value string) {
		t.Helper()
		sample := "\nlsnode_nats_failing " + value + "\n"
		for _, n := range []*testNode{n1, n2} {
			n.waitFor(sample, func() bool { return strings.Contains(n.get("/metrics"), sample) })
		}
	}
	waitForMetric("1")

	testenv.Must(t, s.ReloadOptions(allow("lsnode.>")))
	n1.waitFor("nothing is wrong on the primary", func() bool { return n1.natsError() == "" })
	n2.waitFor("nothing is wrong on the follower", func() bool { return n2.natsError() == "" })
	waitForMetric("0")

	s.Shutdown()
	waitForMetric("1")
}

func TestNATSFilesAreCheckedAtStart(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	absent := filepath.Join(dir, "absent.creds")
	err := Run(t.Context(), Config{Name: "n1", DataDir: filepath.Join(dir, "n1"), Listen: "127.0.0.1:0", HTTP: "127.0.0.1:0", NATS: "nats://127.0.0.1:1", NATSCredentials: absent})
	if err == nil || !strings.Contains(err.Error(), "read NATS credentials from "+absent) {
		t.Errorf("%v", err)
	}
}
