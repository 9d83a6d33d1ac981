package daemon

import (
	"context"
	"log/slog"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// slowStore is an archive store that reveals whether an operation blocks the application's writes while it
// uploads. Each Put waits until the application has committed twice more, so it hangs if writes are blocked.
type slowStore struct {
	store.Store
	commits *atomic.Int64
}

// Put implements [store.Store].
func (s slowStore) Put(ctx context.Context, key string, body store.Body, meta store.Meta) error {
	for begun := s.commits.Load(); s.commits.Load() < begun+2; {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(time.Millisecond):
		}
	}
	return s.Store.Put(ctx, key, body, meta)
}

// Rolling a database back to an earlier commit does not block writers while it waits for uploads to the
// archive. Afterward, the state from before the rollback can be restored from the archive.
func TestRollbackWithASlowStore(t *testing.T) {
	testenv.Extended(t, "is slow")
	t.Parallel()
	dir := t.TempDir()
	path := filepath.Join(dir, "app.db")
	dbtest.CreateTable(t, path)
	ctx, cancel := context.WithCancel(t.Context())
	told, done := make(chan *Node, 2), make(chan error, 1)
	cfg := Config{
		Name: "n1", DataDir: filepath.Join(dir, "n1"), Databases: []Database{{Path: path}}, Archive: "file://" + filepath.Join(dir, "archive"),
		Listen: "127.0.0.1:0", HTTP: "127.0.0.1:0", Logger: slog.New(slog.NewTextHandler(t.Output(), nil)),
	}
	go func() { done <- run(ctx, cfg, nil, func(n *Node) { told <- n }) }()
	defer func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	}()
	n := <-told
	app := dbtest.NewApplication(t, path)
	app.Insert(0)
	for end := time.Now().Add(dbtest.Soon); ; time.Sleep(20 * time.Millisecond) { // retry until the node is primary
		_, err := n.Snapshot(ctx, "app")
		if err == nil {
			break
		}
		if time.Now().After(end) {
			t.Fatal(err)
		}
	}
	point := n.shared.TXLog.Last("app").TXID
	app.Insert(1)

	var commits atomic.Int64
	undo, err := n.archives().WrapStore(ctx, func(quick store.Store) store.Store { return slowStore{quick, &commits} })
	testenv.Must(t, err)
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for {
			select {
			case <-stop:
				return
			default:
			}
			if out := dbtest.TrySQLite(path, "INSERT INTO t VALUES("+strconv.FormatInt(commits.Load()+1, 10)+")"); out != "" {
				t.Errorf("an application can't write: %s", out)
			}
			commits.Add(1)
		}
	}()
	back, err := n.Rollback(ctx, "app", api.Point{TXID: point}, false)
	close(stop)
	<-stopped
	undo()
	// In this test, each upload waits until the writer goroutine has made two more commits, so the test hangs
	// if an upload blocks writers. That goroutine has now stopped. Add two to its commit counter, so that a
	// pending upload can finish.
	commits.Add(2)
	testenv.Must(t, err)
	left, err := walstream.ParseTXID(back.From)
	testenv.Must(t, err)
	st, err := n.archives().OpenStore(ctx, n.cfg.Archive)
	testenv.Must(t, err)
	found, err := restore.Find(ctx, st, "app", restore.Target{TXID: left})
	if err != nil || found.Position.TXID != left {
		t.Errorf("what was left at commit %d is no point of the archive: %+v, %v", left, found, err)
	}
}
