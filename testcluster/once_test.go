package testcluster_test

import (
	"context"
	"errors"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// migration is a script that creates a table. It would fail on a second run, because the table then exists.
const migration = `echo "ran on $HOST" >> "$NOTES"; sqlite3 -bail "$APP" ".timeout 5000" "CREATE TABLE release(host TEXT)" "INSERT INTO release VALUES('$HOST')"`

// onceResult is the exit status and stderr of "lsnode once" on one node.
type onceResult struct {
	status int
	stderr string
}

// once runs script with "lsnode once" on all the given nodes concurrently and returns each node's result.
func (w *world) once(ctx context.Context, nodes []*testcluster.Node, script string, flags ...string) map[*testcluster.Node]onceResult {
	w.t.Helper()
	var (
		mu   sync.Mutex
		wg   sync.WaitGroup
		ends = map[*testcluster.Node]onceResult{}
	)
	for _, n := range nodes {
		wg.Go(func() {
			args := append(append([]string{}, flags...), "--", "sh", "-c", script)
			_, err := n.Run(ctx, "once", args...)
			end := onceResult{}
			var exit *exec.ExitError
			if errors.As(err, &exit) {
				end = onceResult{exit.ExitCode(), string(exit.Stderr)}
			} else if err != nil {
				end = onceResult{-1, err.Error()}
			}
			mu.Lock()
			defer mu.Unlock()
			ends[n] = end
		})
	}
	wg.Wait()
	return ends
}

func (w *world) forOnce() notes {
	scriptLog := w.notes()
	for _, n := range w.Nodes {
		n.Env = append(n.Env, "NOTES="+scriptLog.path, "HOST="+n.Name, "APP="+n.DB(testcluster.DatabaseName))
	}
	return scriptLog
}

// TestOnce runs "lsnode once" on all nodes concurrently. The command must run only once, and its effect
// must be visible on each node afterwards. The test then crashes the primary during a second command, which
// must not be rerun automatically.
func TestOnce(t *testing.T) {
	testenv.Mission(t)
	t.Parallel()
	testenv.Tool(t, "sqlite3")
	w := newWorld(t, 2*time.Minute, testcluster.Options{})
	scriptLog := w.forOnce()
	testenv.Must(w.t, w.Start(w.ctx))
	first := w.primary()
	for range 2 { // the second round simulates an application restart
		for n, end := range w.once(w.ctx, w.Nodes, migration, "--id", "v1") {
			if end.status != 0 {
				t.Errorf("%s: status %d: %s", n.Name, end.status, end.stderr)
			}
			if got, err := exec.Command("sqlite3", n.DB(testcluster.DatabaseName), "SELECT host FROM release").Output(); err != nil || strings.TrimSpace(string(got)) != first.Name {
				t.Errorf("%s has %q, %v", n.Name, got, err)
			}
		}
	}
	if got := scriptLog.read(); strings.Count(got, "ran on") != 1 {
		t.Errorf("it ran more or less than once:\n%s", got)
	}

	const half = `sqlite3 -bail "$APP" ".timeout 5000" "INSERT INTO release VALUES('half')"; echo "half on $HOST" >> "$NOTES"; sleep 1000`
	host, powerOff := context.WithCancel(w.ctx)
	var others []*testcluster.Node
	for _, n := range w.Nodes {
		if n != first {
			others = append(others, n)
		}
	}
	gone := make(chan map[*testcluster.Node]onceResult, 1)
	go func() { gone <- w.once(host, []*testcluster.Node{first}, half, "--id", "v2") }()
	ends := make(chan map[*testcluster.Node]onceResult, 1)
	go func() { ends <- w.once(w.ctx, others, half, "--id", "v2") }()
	scriptLog.await("half on " + first.Name)
	// Wait until a quorum has the row that the running script inserted, so that the row survives the crash of
	// the primary.
	synced, err := first.Run(w.ctx, "sync", testcluster.DatabaseName)
	testenv.Must(w.t, err)
	t.Logf("the half is at %s", strings.TrimSpace(synced))
	first.Crash()
	testenv.Must(w.t, first.KillGuards())
	powerOff()
	<-gone
	for n, end := range <-ends {
		if end.status != 1 || !strings.Contains(end.stderr, "was interrupted on "+first.Name) {
			t.Errorf("%s: status %d: %s", n.Name, end.status, end.stderr)
		}
	}
	if got := scriptLog.read(); strings.Count(got, "half on") != 1 {
		t.Errorf("what was cut off ran again by itself:\n%s", got)
	}
}

// TestOnceFails checks that "lsnode once" exits with a failed command's status, and that a failed command
// that changed nothing can run again.
func TestOnceFails(t *testing.T) {
	t.Parallel()
	w := newWorld(t, time.Minute, testcluster.Options{Size: 1})
	scriptLog := w.forOnce()
	testenv.Must(w.t, w.Start(w.ctx))
	const fails = `echo fails >> "$NOTES"; exit 7`
	for range 2 {
		if end := w.once(w.ctx, w.Nodes, fails)[w.Nodes[0]]; end.status != 7 {
			t.Errorf("status %d: %s", end.status, end.stderr)
		}
	}
	if got := scriptLog.read(); strings.Count(got, "fails") != 2 {
		t.Errorf("it ran more or less than twice:\n%s", got)
	}

	// A shell ends its script after Ctrl-C only if lsnode dies from SIGINT too.
	_, err := w.Nodes[0].Run(w.ctx, "once", "--", "sh", "-c", `[ "$0" = "$(printf 'b\374')" ] && kill -INT $$`, "b\xfc")
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.String() != "signal: interrupt" {
		t.Errorf("the command dies from SIGINT, but lsnode ends with %v", err)
	}
	if end := w.once(w.ctx, w.Nodes, "exit 130")[w.Nodes[0]]; end.status != 130 {
		t.Errorf("the command exits with 130, but lsnode with %d: %s", end.status, end.stderr)
	}
}
