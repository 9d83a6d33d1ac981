package daemon

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/proxy"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// displacedSite is a single voter with --proxy-sync, and an application that stays connected to the database.
type displacedSite struct {
	*testNode
	path, url   string
	application *dbtest.Application
	arrived     chan chan struct{} // for each request, the channel that lets the application respond
}

func newDisplacedSite(t *testing.T) *displacedSite {
	testenv.Extended(t, "waits in real time for a replacement to be complete")
	dir, address := t.TempDir(), freeAddress(t)
	s := &displacedSite{path: filepath.Join(dir, "app.db"), url: "http://" + address, arrived: make(chan chan struct{})}
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			respond := make(chan struct{})
			s.arrived <- respond
			<-respond
		}
	}))
	t.Cleanup(server.Close)
	dbtest.CreateTable(t, s.path)
	s.testNode = start(t, Config{
		Name: "n1", DataDir: filepath.Join(dir, "data"), Databases: []Database{{Name: "app", Path: s.path}},
		Proxies:    []proxy.Route{{Listen: address, Target: server.Listener.Addr().String()}},
		ProxyRules: proxy.Rules{Sync: true, Hold: dbtest.Soon, Wait: dbtest.Soon},
	})
	s.waitServed("app")
	s.application = dbtest.NewApplication(t, s.path)
	s.application.Insert(1)
	dbtest.SQLite(t, s.path, "VACUUM INTO '"+s.path+".new'")
	return s
}

// post sends a write through the proxy, runs handle as the application's work, and returns the response's status.
func (s *displacedSite) post(handle func()) int {
	status := make(chan int, 1)
	go func() {
		defer close(status)
		if resp, err := http.Post(s.url, "", nil); err == nil {
			_ = resp.Body.Close() // only the status matters
			status <- resp.StatusCode
		}
	}()
	select {
	case respond := <-s.arrived:
		func() {
			defer close(respond)
			handle()
		}()
	case code := <-status:
		s.t.Fatalf("the application did not receive the request: status %d", code)
	}
	return <-status
}

// replace moves the copy with only row 1 over the database.
func (s *displacedSite) replace() { testenv.Must(s.t, os.Rename(s.path+".new", s.path)) }

// awaitReplacement waits until syncs succeed for the file that is now at the path.
func (s *displacedSite) awaitReplacement() {
	s.waitFor("the new file", func() bool {
		_, err := s.node.Load().Sync(s.t.Context(), "app")
		return err == nil
	})
}

func (s *displacedSite) awaitCaptureEnd() {
	s.waitFor("the end of the capture", func() bool { return !s.node.Load().databases.Known("app").Capture.Running() })
}

func TestProxyConfirmsNoCommitToADisplacedFile(t *testing.T) {
	t.Parallel()
	for name, handle := range map[string]func(s *displacedSite){
		"replaced after the commit": func(s *displacedSite) { s.application.Insert(2); s.replace() },
		"reopened before the response": func(s *displacedSite) {
			s.application.Insert(2)
			s.replace()
			s.awaitReplacement()
		},
		"replaced before the commit": func(s *displacedSite) {
			s.application.Run("BEGIN IMMEDIATE; INSERT INTO t VALUES(2);")
			s.replace()
			s.application.Run("COMMIT;")
		},
		"overwritten": func(s *displacedSite) {
			s.application.Insert(2)
			s.application.Quit()
			dbtest.SQLite(s.t, s.path, "PRAGMA wal_checkpoint(TRUNCATE)")
			dbtest.Run(s.t, "cp", s.path+".new", s.path)
			s.awaitReplacement()
		},
		"renamed": func(s *displacedSite) {
			testenv.Must(s.t, os.Rename(s.path, s.path+".old"))
			s.awaitCaptureEnd()
			s.application.Insert(2)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newDisplacedSite(t)
			s.stopMayFail = name == "renamed"
			if status := s.post(func() { handle(s) }); status == http.StatusOK {
				t.Error("the proxy confirmed the commit")
			}
		})
	}
}

func TestProxyConfirmsCommitsToTheReplacement(t *testing.T) {
	t.Parallel()
	s := newDisplacedSite(t)
	time.Sleep(20 * time.Millisecond) // file times do not order the events of one tick
	if status := s.post(s.replace); status != http.StatusOK {
		t.Errorf("a request that only replaces the file: status %d", status)
	}
	if status := s.post(func() { dbtest.SQLite(t, s.path, "INSERT INTO t VALUES(3)") }); status != http.StatusOK {
		t.Errorf("a commit to the new file: status %d", status)
	}
	dbtest.WantRows(t, s.path, "1 3")
}

func TestSyncsConfirmNoCommitFromBeforeAReplacement(t *testing.T) {
	t.Parallel()
	s := newDisplacedSite(t)
	n := s.node.Load()
	begun, started := dbfile.Clock(), time.Now()
	s.application.Insert(2)
	s.replace()
	s.awaitReplacement()
	dbtest.WantRows(t, s.path, "1")
	if _, err := n.Confirm(t.Context(), "app", begun); err == nil {
		t.Error("the extension's request confirmed the lost commit")
	}
	if _, err := n.commits.confirmCommit(t.Context(), "app", started); err == nil {
		t.Error("the driver's request confirmed the lost commit")
	}
	synced, err := newHTTPBackend(n).Sync(t.Context(), "app")
	if age := time.Since(started).Milliseconds(); err != nil || synced.OpenMS == 0 || synced.OpenMS > age {
		t.Errorf("open_ms = %d, but the lost commit is %d ms old; error: %v", synced.OpenMS, age, err)
	}

	begun, started = dbfile.Clock(), time.Now()
	dbtest.SQLite(t, s.path, "INSERT INTO t VALUES(3)")
	_, err = n.Confirm(t.Context(), "app", begun)
	testenv.Must(t, err)
	_, err = n.commits.confirmCommit(t.Context(), "app", started)
	testenv.Must(t, err)
}
