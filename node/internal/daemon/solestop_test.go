package daemon

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/proxy"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// restored returns the path of a new file with the given state of the database "app".
func (k *testArchive) restored(target restore.Target) (string, error) {
	plan, err := restore.NewSource(k.store, "app").Plan(k.t.Context(), target)
	if err != nil {
		return "", err
	}
	path := filepath.Join(k.t.TempDir(), "restored.db")
	_, err = restore.File(k.t.Context(), k.store, plan, path, restore.FileOptions{})
	return path, err
}

// The application has its own service, so it keeps running during the stop. The SQL worker needs real time.
func TestStoppingSoleVoterArchivesEveryConfirmedWrite(t *testing.T) {
	t.Parallel()
	k := newTestArchive(t)
	cfg := k.config()
	application := &trioNode{path: cfg.Databases[0].Path}
	server := httptest.NewServer(http.HandlerFunc(application.serve))
	defer server.Close()
	cfg.Timing, cfg.Worker = "wan", []string{os.Args[0], workerArgument}
	cfg.Embedded = true // the application's connections are in this process
	cfg.Proxies = []proxy.Route{{Listen: freeAddress(t), Target: server.Listener.Addr().String()}}
	dbtest.CreateTable(t, application.path)
	n := start(t, cfg)
	k.archiveRow(n, cfg, 0)

	// Each kind of client inserts rows with its own value.
	send := func(url, body, want string) bool {
		request, err := http.NewRequestWithContext(virtualtest.Context(t), http.MethodPost, url, strings.NewReader(body))
		testenv.Must(t, err)
		request.Header.Set("Authorization", "Bearer "+cfg.Token)
		response, err := n.http.Do(request)
		if err != nil {
			return false
		}
		defer response.Body.Close()
		text, err := io.ReadAll(response.Body)
		return err == nil && response.StatusCode == http.StatusOK && strings.Contains(string(text), want)
	}
	writers := map[int]func() bool{
		1: func() bool { return send("http://"+cfg.Proxies[0].Listen, "", "") },
		2: func() bool {
			return send(n.url+"/db/app/v1/execute", `{"stmt":{"sql":"INSERT INTO t VALUES(2)"}}`, `"affected_row_count":1`)
		},
	}
	var (
		confirmed [3]atomic.Int64
		stopped   atomic.Bool
		clients   sync.WaitGroup
	)
	defer clients.Wait()
	defer stopped.Store(true)
	for value, write := range writers {
		clients.Go(func() {
			for !stopped.Load() {
				if write() {
					confirmed[value].Add(1)
				}
				time.Sleep(time.Millisecond) // leaves the write lock to the other client
			}
		})
	}
	n.waitFor("both kinds of write", func() bool { return confirmed[1].Load() > 5 && confirmed[2].Load() > 5 })
	n.stop()
	stopped.Store(true)
	clients.Wait()

	path, err := k.restored(restore.Target{})
	testenv.Must(t, err)
	for value := range writers {
		lacking := fmt.Sprintf("SELECT max(0, %d - count(*)) FROM t WHERE a = %d", confirmed[value].Load(), value)
		if got := strings.TrimSpace(dbtest.SQLite(t, path, lacking)); got != "0" {
			t.Errorf("the archive lacks %s confirmed rows with the value %d", got, value)
		}
	}
}
