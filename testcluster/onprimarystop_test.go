package testcluster_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/ports"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// TestLauncherThatIgnoresSIGTERMLetsItsChildCleanUp checks both ways to run a worker.
func TestLauncherThatIgnoresSIGTERMLetsItsChildCleanUp(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "waits for --exec-stop-timeout")
	w := newWorld(t, time.Minute, testcluster.Options{Size: 1, Args: []string{"--exec-stop-timeout", "2s"}})
	launcher := func(n notes) string {
		child := fmt.Sprintf(`sleep 1000 & trap "echo clean >>%s; exit" TERM; echo ready >>%[1]s; wait`, n.path)
		return fmt.Sprintf(`exec %s -c 'import signal, subprocess, sys; signal.signal(15, lambda *_: 0); subprocess.run(sys.argv[1:])' sh -c '%s'`,
			testenv.Python(t), child)
	}
	own, separate := w.notes(), notes{w, filepath.Join(w.Dir, "separate")}
	w.Nodes[0].Args = append(slices.Clip(w.Nodes[0].Args), "--exec-primary", launcher(own))
	testenv.Must(t, w.Start(w.ctx))
	primary := w.primary()
	w.onPrimary(primary, launcher(separate), "--worker")
	own.await("ready")
	separate.await("ready")
	testenv.Must(t, primary.Terminate(time.Minute))
	own.await("clean")
	separate.await("clean")
}

func TestOnPrimaryReportsARefusedSignal(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "needs root, and waits for a kill")
	testenv.Tool(t, "setpriv")
	if syscall.Geteuid() != 0 {
		testenv.Missing(t, testenv.Root, "runs a worker as another user")
	}
	w := started(t, time.Minute, testcluster.Options{Size: 1, Args: []string{"--exec-stop-timeout", "100ms"}})
	primary := w.primary()
	p := w.startOnHost(primary, "setpriv", "--inh-caps=-all", "--bounding-set=-kill", w.Binary, "on-primary", "--worker", "--",
		"sh", "-c", "exec "+testenv.AsNobody+`sh -c 'echo "child $$"; exec sleep 60'`)
	worker := p.awaitChild(1)
	testenv.Must(t, primary.Terminate(time.Minute))
	p.awaitPart(fmt.Sprint("SIGTERM: cannot signal process ", worker))
	p.awaitPart(fmt.Sprint("SIGKILL: cannot signal process ", worker))
	testenv.Must(t, syscall.Kill(worker, syscall.SIGKILL))
	if out := p.read(); !strings.Contains(out, "capability KILL") || strings.Contains(out, "killed") {
		t.Errorf("the output must name the capability, and claim no kill:\n%s", out)
	}
}

// TestCommandDoesNotProlongAnOutage checks that a switchover waits for a command only while the site serves some requests.
func TestCommandDoesNotProlongAnOutage(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "observes a site for several seconds")
	var down atomic.Bool
	var probes atomic.Int32
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/" {
			probes.Add(1)
		}
		if r.URL.Path == "/" || down.Load() {
			w.WriteHeader(http.StatusBadGateway)
		}
	}))
	defer site.Close()
	w := newWorld(t, 2*time.Minute, testcluster.Options{Size: 2, Args: append(slices.Clip(calm), "--exec-stop-timeout", "10m")})
	proxies := map[*testcluster.Node]string{}
	free, err := ports.Free(len(w.Nodes))
	testenv.Must(t, err)
	for i, n := range w.Nodes {
		proxies[n] = fmt.Sprint("127.0.0.1:", free[i])
		n.Args = append(slices.Clip(n.Args), "--proxy", proxies[n]+"="+site.Listener.Addr().String())
	}
	testenv.Must(t, w.Start(w.ctx))
	primary := w.primary()
	w.onPrimary(primary, "echo ready; exec sleep 1000").await("ready")
	done := make(chan error, 1)
	go func() { _, err := primary.Run(w.ctx, "switchover", "--timeout", "1m"); done <- err }()
	w.waitUntil("the broken home page has been probed for longer than an outage may last", func() bool {
		response, err := http.Post("http://"+proxies[primary]+"/orders", "", nil)
		testenv.Must(t, err)
		if response.Body.Close(); len(done) > 0 {
			t.Fatal("the switchover has not waited, although the site accepts orders")
		}
		return probes.Load() > 7
	})
	down.Store(true)
	testenv.Must(t, <-done)
	if log := primary.LogTail(1 << 20); !strings.Contains(log, "would prolong its outage") {
		t.Errorf("the wait has not ended because of the outage:\n%s", log)
	}
}
