package testcluster_test

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// notes is a file to which applications and hooks under test append lines about what they do.
type notes struct {
	w    *world
	path string
}

func (w *world) notes() notes { return notes{w, filepath.Join(w.Dir, "notes")} }

func (n notes) read() string {
	text, err := os.ReadFile(n.path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		n.w.t.Fatal(err)
	}
	return string(text)
}

// await waits until the file contains the given text as a complete line.
func (n notes) await(line string) { n.w.t.Helper(); n.awaitPart("\n" + line + "\n") }

// awaitPart waits until the file contains the given substring.
func (n notes) awaitPart(part string) {
	n.w.t.Helper()
	for !strings.Contains("\n"+n.read(), part) {
		if n.w.ctx.Err() != nil {
			n.w.t.Fatalf("wait for %q; there is:\n%s", part, n.read())
		}
		time.Sleep(5 * time.Millisecond)
	}
}

// exitStatus waits for n to exit and returns its exit status.
func (w *world) exitStatus(n *testcluster.Node) int {
	w.t.Helper()
	err := n.WaitExit(w.ctx)
	var exit *exec.ExitError
	switch {
	case err == nil:
		return 0
	case errors.As(err, &exit):
		return exit.ExitCode()
	}
	w.t.Fatal(err)
	return -1
}

// TestExecStatusAndSignals checks that lsnode forwards signals to the --exec application and exits with the
// application's status. If the application dies of the forwarded SIGTERM, lsnode must exit with 0.
func TestExecStatusAndSignals(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 2*time.Minute, testcluster.Options{Size: 1})
	n, appLog := w.Nodes[0], w.notes()
	for _, tt := range []struct {
		name, onTerm string
		end          func()
		want         int
	}{
		{"ends by itself", "exit 0", func() { testenv.Must(w.t, n.Signal(syscall.SIGUSR2)) }, 7},
		{"ends well when asked", "exit 0", func() { testenv.Must(w.t, n.Signal(syscall.SIGTERM)) }, 0},
		{"fails when asked", "exit 9", func() { testenv.Must(w.t, n.Signal(syscall.SIGTERM)) }, 9},
		{"dies of the signal", "trap - TERM; kill -TERM $$", func() { testenv.Must(w.t, n.Signal(syscall.SIGTERM)) }, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			testenv.Must(w.t, os.RemoveAll(appLog.path))
			n.Args = append(calm, "--exec", fmt.Sprintf(
				`trap 'echo usr1 >> %[1]s' USR1; trap 'exit 7' USR2; trap '%[2]s' TERM; echo ready >> %[1]s; while :; do sleep 0.1; done`,
				appLog.path, tt.onTerm))
			testenv.Must(w.t, n.Start())
			appLog.await("ready")
			_, err := n.WaitFor(w.ctx, "a primary", testcluster.IsPrimary)
			testenv.Must(w.t, err)
			testenv.Must(w.t, n.Signal(syscall.SIGUSR1))
			appLog.await("usr1")
			tt.end()
			if got := w.exitStatus(n); got != tt.want {
				t.Errorf("exit status %d, want %d: %s", got, tt.want, n.LogTail(4<<10))
			}
			if got := n.Guards(); len(got) != 0 {
				t.Errorf("guards %v stay", got)
			}
		})
	}
}

// running reports whether the process exists and is not a zombie.
func running(pid int) bool {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return false
	}
	_, rest, _ := strings.Cut(string(text), ") ")
	return !strings.HasPrefix(rest, "Z")
}

// TestExecDiesWithNode checks that the application and its children die when lsnode is killed.
func TestExecDiesWithNode(t *testing.T) {
	t.Parallel()
	w := newWorld(t, time.Minute, testcluster.Options{Size: 1})
	n, appLog := w.Nodes[0], w.notes()
	n.Args = append(calm, "--exec", fmt.Sprintf(`trap '' TERM; sleep 1000 & echo $! >> %[1]s; echo $$ >> %[1]s; `+
		`setsid sh -c 'echo $$ >> %[1]s; echo ready >> %[1]s; exec sleep 1000' & wait`, appLog.path))
	testenv.Must(w.t, n.Start())
	appLog.await("ready")
	w.waitGuard(n)
	n.Kill()
	for _, field := range strings.Fields(appLog.read())[:3] {
		pid, err := strconv.Atoi(field)
		testenv.Must(w.t, err)
		for running(pid) {
			if w.ctx.Err() != nil {
				t.Fatalf("process %d outlives lsnode", pid)
			}
			time.Sleep(5 * time.Millisecond)
		}
	}
}

// TestExecOnPrimary checks that with "--exec-on primary" the application follows the primary role: it
// starts on promotion and stops on demotion.
func TestExecOnPrimary(t *testing.T) {
	t.Parallel()
	testenv.Tool(t, "sqlite3")
	w := newWorld(t, 3*time.Minute, testcluster.Options{})
	appLog := w.notes()
	for _, n := range w.Nodes {
		n.Args = append(calm, "--exec-on", "primary", "--exec", fmt.Sprintf(
			`trap 'echo stop %[2]s >> %[1]s; exit 0' TERM; echo start %[2]s >> %[1]s; `+
				`sqlite3 %[3]s ".timeout 2000" "INSERT INTO item(n) VALUES(1)" && echo wrote %[2]s >> %[1]s; while :; do sleep 0.1; done`,
			appLog.path, n.Name, n.DB(testcluster.DatabaseName)))
	}
	testenv.Must(w.t, w.Start(w.ctx))
	old := w.primary()
	appLog.await("wrote " + old.Name)
	_, err := old.Run(w.ctx, "switchover")
	testenv.Must(w.t, err)
	second := w.primary(old)
	appLog.await("wrote " + second.Name)
	if got := appLog.read(); strings.Index(got, "stop "+old.Name) > strings.Index(got, "start "+second.Name) || !strings.Contains(got, "stop "+old.Name) {
		t.Errorf("the old one was not stopped before the new one was started:\n%s", got)
	}
	testenv.Must(w.t, w.WaitSettled(w.ctx))
	testenv.Must(w.t, os.Truncate(appLog.path, 0))
	// Suspend the primary's lsnode process with SIGSTOP to force a failover. Its application keeps running
	// until lsnode resumes and stops it.
	testenv.Must(w.t, second.Stop())
	third := w.primary(second)
	appLog.await("wrote " + third.Name)
	checkReadOnly(t, second)
	testenv.Must(w.t, second.Cont())
	appLog.await("stop " + second.Name)
	testenv.Must(w.t, w.WaitSettled(w.ctx))
	testenv.Must(w.t, os.Truncate(appLog.path, 0))
	testenv.Must(w.t, third.Terminate(30*time.Second))
	fourth := w.primary(third)
	appLog.await("wrote " + fourth.Name)
	t.Logf("on %s, %s, %s, %s", old.Name, second.Name, third.Name, fourth.Name)
}

// TestExecRestart checks that with "--exec-restart promote" the application is restarted on the newly
// promoted node only.
func TestExecRestart(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "starts a cluster for a less common case")
	testenv.Tool(t, "sqlite3")
	w := newWorld(t, time.Minute, testcluster.Options{})
	appLog := w.notes()
	for _, n := range w.Nodes {
		n.Args = append(calm, "--exec-restart", "promote", "--exec", fmt.Sprintf(
			`trap 'exit 0' TERM; echo start %[2]s >> %[1]s; sqlite3 %[3]s ".timeout 2000" "INSERT INTO item(n) VALUES(1)" && echo wrote %[2]s >> %[1]s; while :; do sleep 0.1; done`,
			appLog.path, n.Name, n.DB(testcluster.DatabaseName)))
	}
	testenv.Must(w.t, w.Start(w.ctx))
	old := w.primary()
	appLog.await("wrote " + old.Name)
	for _, n := range w.Nodes {
		appLog.await("start " + n.Name)
	}
	testenv.Must(w.t, w.WaitSettled(w.ctx))
	_, err := old.Run(w.ctx, "switchover")
	testenv.Must(w.t, err)
	next := w.primary(old)
	appLog.await("wrote " + next.Name)
	for _, n := range w.Nodes {
		want := map[bool]int{true: 2, false: 1}[n == next]
		if got := strings.Count(appLog.read(), "start "+n.Name+"\n"); got != want {
			t.Errorf("%s was started %d times, want %d:\n%s", n, got, want, appLog.read())
		}
	}
	testenv.Must(w.t, os.Truncate(appLog.path, 0))
	next.Kill()
	third := w.primary(next)
	appLog.await("wrote " + third.Name)
	if got := strings.Count(appLog.read(), "start "); got != 1 {
		t.Errorf("after %s was killed %d applications were started, not the one of %s:\n%s", next, got, third, appLog.read())
	}
}

// TestExecMakesDatabases checks that a follower does not start its --exec application until the application on
// the primary has created a database. Otherwise the follower's application would create a separate file instead
// of opening the replica.
func TestExecMakesDatabases(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "starts a cluster for a less common case")
	testenv.Tool(t, "sqlite3")
	w := newWorld(t, time.Minute, testcluster.Options{Size: 3, Databases: []string{}})
	// The first node's application creates its database only once the file "begin" exists.
	appLog, begin := w.notes(), filepath.Join(w.Dir, "begin")
	for i, n := range w.Nodes {
		dir := filepath.Join(w.Dir, "made-by-"+n.Name)
		testenv.Must(w.t, os.Mkdir(dir, 0o755))
		n.Args = append(calm, "--db-dir", dir, "--exec", fmt.Sprintf(
			`trap 'exit 0' TERM; echo started %[1]s >> %[2]s; until [ %[3]d != 0 -o -e %[4]s ]; do sleep 0.05; done; `+
				`sqlite3 %[5]s/made.db ".timeout 2000" "CREATE TABLE IF NOT EXISTS t(x)"; while :; do sleep 0.1; done`,
			n.Name, appLog.path, i, begin, dir))
	}
	testenv.Must(w.t, w.Start(w.ctx))
	appLog.await("started " + w.Nodes[0].Name)
	for _, n := range w.Nodes[1:] {
		w.eventually(n.Name+" has its application wait", func() bool {
			if text := appLog.read(); strings.Contains(text, n.Name) {
				t.Fatalf("%s has started its application, and there is nothing to copy:\n%s", n, text)
			}
			return strings.Contains(n.LogTail(1<<20), "waiting for the replicas before starting the application")
		}, nil)
	}
	testenv.Must(w.t, os.WriteFile(begin, nil, 0o644))
	for _, n := range w.Nodes {
		_, err := n.WaitFor(w.ctx, "the database or its copy", func(s testcluster.Status) bool {
			state := s.Database("made").State
			return state == "primary" || state == "streaming"
		})
		testenv.Must(w.t, err)
		appLog.await("started " + n.Name)
	}
}

// slowApplication is a web server that takes 0.7 seconds to answer a POST. Like many small applications, it
// does not handle signals.
const slowApplication = `
import http.server, sys, time
class Page(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        with open(sys.argv[2], "a") as notes:
            notes.write("got\n")
        time.sleep(0.7)
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b"{}")
http.server.ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1].split(":")[1])), Page).serve_forever()
`

// TestExecAnswersBeforeStop checks that a primary that is shutting down lets its application finish
// in-flight write requests before stopping it.
func TestExecAnswersBeforeStop(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "starts a cluster for a less common case")
	testenv.Tool(t, "python3")
	w := newWebCluster(t, 2*time.Minute)
	appLog, program := w.notes(), filepath.Join(w.Dir, "app.py")
	testenv.Must(w.t, os.WriteFile(program, []byte(slowApplication), 0o644))
	for _, n := range w.Nodes {
		n.Args = append(n.Args, "--exec", fmt.Sprintf("exec python3 %s %s %s", program, w.targets[n], appLog.path))
	}
	testenv.Must(w.t, w.Start(w.ctx))
	old := w.primary()
	answer := make(chan error, 1)
	go func() {
		_, err := w.request(&http.Client{Timeout: 30 * time.Second}, http.MethodPost, w.fronts[old], 1)
		answer <- err
	}()
	appLog.await("got")
	testenv.Must(w.t, old.Signal(syscall.SIGTERM))
	if err := <-answer; err != nil {
		t.Error(err)
	}
	if status := w.exitStatus(old); status != 0 {
		t.Errorf("it ends with status %d", status)
	}
}
