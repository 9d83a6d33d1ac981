package daemon

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// syncBuffer is a buffer that is safe for concurrent use.
type syncBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (l *syncBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.Write(b)
}

func (l *syncBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.String()
}

// On a first start without a database, the node logs that it bootstraps, that it waits for the application,
// and how to add a host. It logs no warning and does not repeat the waiting message.
func TestFirstStartExplainsItself(t *testing.T) { virtualtest.Run(t, testFirstStartExplainsItself) }

func testFirstStartExplainsItself(t *testing.T) {
	var log syncBuffer
	dir := t.TempDir()
	path := filepath.Join(dir, "app.db")
	r := startWith(t, Config{
		Name: "n1", DataDir: filepath.Join(dir, "data"), Databases: []Database{{Name: "app", Path: path}}, Listen: "127.0.0.1:0", HTTP: "127.0.0.1:0",
		Logger: slog.New(slog.NewTextHandler(&log, nil)),
	})
	for _, want := range []string{"bootstraps a new cluster", "waiting for the application to create its database", "msg=ready", "page=" + r.url + "/", "lsnode join --name n2"} {
		r.waitFor(want, func() bool { return strings.Contains(log.String(), want) })
	}
	if got := log.String(); strings.Contains(got, "level=WARN") {
		t.Errorf("it warns:\n%s", got)
	}
	if got, want := r.get("/readyz"), `{"error":"waiting for the application to create app","unmade":["app"]}`; !strings.Contains(got, want) {
		t.Errorf("/readyz says %s, want %s", got, want)
	}
	if got := r.database("app").State; got != api.StateUnmade {
		t.Errorf("the database is %q", got)
	}
	dbtest.CreateTable(t, path)
	r.waitFor("database", func() bool { return strings.Contains(r.get("/readyz"), "ready") })
	if got := log.String(); strings.Count(got, "waiting for the application") != 1 {
		t.Errorf("it says again and again that it waits:\n%s", got)
	}
}

func TestPrimaryIsNotReadyWhileDatabaseIsRefused(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		var log syncBuffer
		dir := t.TempDir()
		path := filepath.Join(dir, "app.db")
		testenv.Must(t, os.WriteFile(path, []byte(strings.Repeat("no database", 100)), 0o600))
		r := startWith(t, Config{Name: "n1", DataDir: filepath.Join(dir, "data"), Databases: []Database{{Path: path}},
			Listen: "127.0.0.1:0", HTTP: "127.0.0.1:0", Logger: slog.New(slog.NewTextHandler(&log, nil))})
		r.waitFor("the refusal", func() bool { return r.state("app") == api.StateRefused })
		if time.Sleep(10 * time.Second); strings.Contains(log.String(), "msg=ready") {
			t.Fatalf("the node claims to be ready:\n%s", &log)
		}
		testenv.Must(t, os.Remove(path))
		dbtest.CreateTable(t, path)
		r.waitFor("readiness", func() bool { return strings.Contains(log.String(), "msg=ready") })
	})
}
