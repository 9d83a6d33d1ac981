package node_test

import (
	"context"
	"database/sql"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/ports"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// embeddedHost is a node in the test's process, with its guard and its pool.
type embeddedHost struct {
	name, listen string
	running      *node.Running
	client       *api.Client
	db           *sql.DB
	confirmed    atomic.Int64
}

func startEmbeddedHost(t *testing.T, name, token string, peers []string) *embeddedHost {
	listen, err := ports.Address()
	testenv.Must(t, err)
	dir := t.TempDir()
	cfg := node.Config{
		Name: name, DataDir: filepath.Join(dir, "lsnode"), Databases: []node.Database{{Path: filepath.Join(dir, "app.db")}},
		Listen: listen, HTTP: "127.0.0.1:0", Token: token, Peers: peers, Timing: "wan",
		Logger: slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelError})),
	}
	h := &embeddedHost{name: name, listen: listen}
	h.running, err = node.Start(t.Context(), cfg)
	testenv.Must(t, err)
	t.Cleanup(func() { _ = h.running.Stop() }) // The last node has no quorum to hand over to.
	h.db, err = h.running.Open(t.Context(), "app", "_busy_timeout=60000")
	testenv.Must(t, err)
	t.Cleanup(func() { _ = h.db.Close() })
	h.client, err = api.LocalClient(cfg.DataDir)
	testenv.Must(t, err)
	h.client.Token = token
	return h
}

// insertions are the ways in which a program can commit one row.
var insertions = []func(*sql.DB) error{
	func(db *sql.DB) error { _, err := db.Exec("INSERT INTO item VALUES(1)"); return err },
	func(db *sql.DB) error { return db.QueryRow("INSERT INTO item VALUES(2) RETURNING n").Scan(new(int)) },
	func(db *sql.DB) error {
		tx, err := db.Begin()
		if err != nil {
			return err
		}
		defer tx.Rollback()
		if _, err := tx.Exec("INSERT INTO item VALUES(3)"); err != nil {
			return err
		}
		return tx.Commit()
	},
	func(db *sql.DB) error {
		conn, err := db.Conn(context.Background())
		if err != nil {
			return err
		}
		defer conn.Close()
		_, err = conn.ExecContext(context.Background(), "BEGIN; INSERT INTO item VALUES(4); COMMIT")
		return err
	},
}

// Four writers on each host never stop trying, so they commit at both ends of every term. A reader keeps connections
// in each pool that have seen the fence.
func TestOpenConfirmsEveryCommitInSwitchovers(t *testing.T) {
	if !testenv.Long() {
		t.Skip("runs 200 switchovers: LSNODE_LONG=1")
	}
	// The test is not parallel, because the simulations in this process would starve its leases.
	const switchovers = 200
	token := node.NewToken()
	hosts := []*embeddedHost{startEmbeddedHost(t, "n1", token, nil)}
	_, err := hosts[0].db.Exec("CREATE TABLE item(n)")
	testenv.Must(t, err)
	for _, name := range []string{"n2", "n3"} {
		hosts = append(hosts, startEmbeddedHost(t, name, token, []string{hosts[0].listen}))
	}
	testenv.Eventually(t, "three voters", func() bool {
		nodes := hosts[0].running.Status(t.Context()).Nodes
		return len(nodes) == 3 && nodes[0].Voter && nodes[1].Voter && nodes[2].Voter
	})

	ctx, stop := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer stop()
	var term atomic.Pointer[string] // a new pointer to the primary's name for each term; nil during a switchover
	for _, h := range hosts {
		testenv.Succeeds(t, "the table", func() error { _, err := h.db.Exec("SELECT * FROM item"); return err })
		h.db.SetMaxIdleConns(8)
		for _, insert := range insertions {
			clients.Go(func() {
				for ; ctx.Err() == nil; time.Sleep(2 * time.Millisecond) {
					before := term.Load()
					err := insert(h.db)
					inOwnTerm := before != nil && *before == h.name && before == term.Load()
					switch {
					case err == nil:
						h.confirmed.Add(1)
					case inOwnTerm, !strings.Contains(err.Error(), "readonly database"):
						t.Errorf("a write on %s (in its term: %t): %v", h.name, inOwnTerm, err)
					default:
						time.Sleep(10 * time.Millisecond)
					}
				}
			})
		}
		clients.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
				if err := h.db.QueryRow("SELECT max(rowid) FROM item").Scan(new(any)); err != nil {
					t.Errorf("a read on %s: %v", h.name, err)
				}
			}
		})
	}
	for round := 1; round <= switchovers && !t.Failed(); round++ {
		next := hosts[round%3]
		term.Store(nil)
		testenv.Succeeds(t, "a switchover", func() error {
			_, err := next.client.Switchover(ctx, next.name, time.Minute)
			return err
		})
		testenv.Eventually(t, "the role of primary", func() bool { return next.running.Status(ctx).Role == api.RolePrimary })
		term.Store(new(next.name))
		before := next.confirmed.Load()
		testenv.Eventually(t, "commits on the new primary", func() bool { return next.confirmed.Load() >= before+20 })
	}
	stop()
	clients.Wait()
	var stored int64
	testenv.Must(t, hosts[switchovers%3].db.QueryRow("SELECT count(*) FROM item").Scan(&stored))
	total := hosts[0].confirmed.Load() + hosts[1].confirmed.Load() + hosts[2].confirmed.Load()
	if t.Logf("%d commits are stored, and %d were confirmed", stored, total); stored != total {
		t.Error("want the same number")
	}
}
