package testcluster_test

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// onPrimary is a running "lsnode on-primary".
type onPrimary struct {
	notes  // its standard output and error
	cmd    *exec.Cmd
	exited chan struct{}
}

// onPrimary starts "lsnode on-primary" on the host of n. The command is a shell script, in which "write" commits a row.
func (w *world) onPrimary(n *testcluster.Node, script string, flags ...string) *onPrimary {
	w.t.Helper()
	write := fmt.Sprintf("write() { sqlite3 -cmd '.timeout 5000' %s 'CREATE TABLE IF NOT EXISTS job(n); INSERT INTO job VALUES(1)'; }\n",
		n.DB(testcluster.DatabaseName))
	argv := slices.Concat([]string{w.Binary, "on-primary"}, flags, []string{"--", "/bin/sh", "-c", write + script})
	return w.startOnHost(n, argv...)
}

// startOnHost starts a program without a terminal. It connects to n unless its flags select another node.
func (w *world) startOnHost(n *testcluster.Node, argv ...string) *onPrimary {
	w.t.Helper()
	out, err := os.CreateTemp(w.Dir, "output-")
	testenv.Must(w.t, err)
	defer out.Close()
	if w.Namespace {
		argv = append([]string{"nsenter", fmt.Sprintf("--net=/proc/%d/ns/net", n.PID())}, argv...)
	}
	p := &onPrimary{notes: notes{w, out.Name()}, cmd: exec.CommandContext(w.ctx, argv[0], argv[1:]...), exited: make(chan struct{})}
	p.cmd.Dir, p.cmd.Env = w.Dir, os.Environ()
	if !slices.Contains(argv, "--http") {
		p.cmd.Env = append(p.cmd.Env, "LSNODE_DATA_DIR="+n.DataDir)
	}
	p.cmd.Stdin, p.cmd.Stdout, p.cmd.Stderr = strings.NewReader("input\n"), out, out
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	testenv.Must(w.t, p.cmd.Start())
	go func() { defer close(p.exited); _ = p.cmd.Wait() }()
	w.t.Cleanup(func() { _ = p.cmd.Process.Kill(); <-p.exited })
	return p
}

// expectExit waits for the exit, and checks its status and that the output contains text.
func (p *onPrimary) expectExit(status int, text string) {
	p.w.t.Helper()
	<-p.exited
	if got := p.cmd.ProcessState.ExitCode(); got != status || !strings.Contains(p.read(), text) {
		p.w.t.Fatalf("%q exited with %d, want %d and %q in its output:\n%s", p.cmd.Args, got, status, text, p.read())
	}
}

// forkingWorker prints the process ID of a child that ignores SIGTERM.
const forkingWorker = `trap '' TERM; sleep 1000 & echo "child $!"; wait`

// awaitChild waits for the given start of a forkingWorker, counted from 1, and returns its child's process ID.
func (p *onPrimary) awaitChild(start int) (pid int) {
	p.w.t.Helper()
	p.w.waitUntil(fmt.Sprint("start ", start, " of the worker"), func() bool { return strings.Count(p.read(), "child ") >= start })
	text, _, _ := strings.Cut(strings.Split(p.read(), "child ")[start], "\n")
	pid, err := strconv.Atoi(text)
	testenv.Must(p.w.t, err)
	return pid
}

func (w *world) awaitGone(pid int) {
	w.t.Helper()
	w.waitUntil("the worker's child is gone", func() bool { return !running(pid) })
}

// TestOnPrimaryRunsCommands checks each mode on the primary, on a follower, and without a usable node.
func TestOnPrimaryRunsCommands(t *testing.T) {
	t.Parallel()
	w := started(t, time.Minute, testcluster.Options{Size: 2, Args: calm})
	primary := w.primary()
	follower := w.another(primary)

	w.onPrimary(primary, `read line; echo "got $line"; exit 7`).expectExit(7, "got input")
	w.onPrimary(primary, "exit 7", "--skip").expectExit(7, "")
	w.onPrimary(primary, "exit 0", "--worker").expectExit(0, "")
	w.onPrimary(primary, "sleep 1000 & exit 7", "--worker").expectExit(7, "")
	w.startOnHost(primary, w.Binary, "on-primary", "--", "no-such-program").expectExit(127, "not found")
	w.onPrimary(primary, "", "--skip", "--worker").expectExit(2, "--skip")

	w.onPrimary(follower, "exit 7").expectExit(1, "the primary is "+primary.Name)
	skipped := w.onPrimary(follower, "exit 7", "--skip")
	if skipped.expectExit(0, ""); skipped.read() != "" {
		t.Errorf("--skip printed %q on a follower", skipped.read())
	}

	for _, flags := range [][]string{nil, {"--worker"}} {
		p := w.onPrimary(primary, `trap 'echo reloaded' HUP; trap 'exit 9' TERM; echo ready; while :; do sleep 0.05; done # secret`, flags...)
		p.await("ready")
		status, err := primary.Run(w.ctx, "status")
		testenv.Must(t, err)
		listed := strings.Contains(status, ": sh, started ")
		if json, _ := primary.Run(w.ctx, "status", "--json"); !listed || !strings.Contains(json, `"program": "sh"`) || strings.Contains(status+json, "secret") {
			t.Errorf("with %q, the status must list the program without its arguments:\n%s\n%s", flags, status, json)
		}
		testenv.Must(t, p.cmd.Process.Signal(syscall.SIGHUP))
		p.await("reloaded")
		testenv.Must(t, p.cmd.Process.Signal(syscall.SIGTERM))
		p.expectExit(9, "")
	}

	token, err := api.ReadToken(filepath.Join(primary.DataDir, api.TokenFile))
	testenv.Must(t, err)
	remote := w.startOnHost(primary, "env", "LSNODE_TOKEN="+token, "COPY="+token, "KEPT=1", w.Binary, "on-primary", "--http", primary.HTTP, "--", "env")
	if remote.expectExit(0, "KEPT=1"); strings.Contains(remote.read(), token) {
		t.Errorf("the command has inherited the token:\n%s", remote.read())
	}

	for _, mode := range []string{"--skip=false", "--skip", "--worker"} {
		w.onPrimary(primary, "exit 7", mode, "--http", primary.HTTP, "--token", "a-token-of-another-cluster").expectExit(1, "token")
	}

	// The worker exits only after its daemon has left both the process group and its parent.
	detaching := w.onPrimary(primary, `echo "child $(setsid -f sh -c 'echo $$; exec sleep 1000 >/dev/null')"; exit 7`, "--worker")
	detaching.expectExit(7, "")
	if daemon := detaching.awaitChild(1); running(daemon) {
		t.Error("the worker's daemon has outlived it")
		_ = syscall.Kill(daemon, syscall.SIGKILL)
	}

	// lsnode can tie the process group to its own exit only after the start. A forwarded signal shows that it has done so.
	killed := w.onPrimary(primary, `trap '' TERM USR1; sleep 1000 & trap 'echo supervised' USR1; echo "child $!"; wait; wait`, "--worker")
	child := killed.awaitChild(1)
	testenv.Must(t, killed.cmd.Process.Signal(syscall.SIGUSR1))
	killed.await("supervised")
	testenv.Must(t, killed.cmd.Process.Kill())
	w.awaitGone(child)

	testenv.Must(t, follower.Terminate(time.Minute))
	w.onPrimary(follower, "exit 7").expectExit(1, "running")
	w.onPrimary(follower, "exit 7", "--skip").expectExit(1, "running")
	waiting := w.onPrimary(follower, "exit 7", "--worker")
	waiting.awaitPart("lsnode: waiting: ")
	testenv.Must(t, errors.Join(waiting.cmd.Process.Signal(syscall.SIGHUP), follower.Start()))
	waiting.awaitPart("the primary is " + primary.Name)
	testenv.Must(t, waiting.cmd.Process.Signal(syscall.SIGTERM))
	waiting.expectExit(0, "")
}

// TestOnPrimaryPassesTheTerminal checks that a command reads from the terminal, and gets one SIGINT for Ctrl-C.
func TestOnPrimaryPassesTheTerminal(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "needs Python for the terminal")
	const terminal = `
import os, pty, sys
pid, tty = pty.fork()
if pid == 0:
    os.execv(sys.argv[1], sys.argv[1:])
seen = b''
for awaited, typed in (b'ready', b'typed\n'), (b'got typed', b'\x03'), (b'interrupts', b''):
    while awaited not in seen:
        seen += os.read(tty, 1000)
    os.write(tty, typed)
print(seen.decode())
sys.exit(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))`
	const command = `
import signal, sys, time
got = []
signal.signal(signal.SIGINT, lambda *_: got.append(1))
print('got', input('ready'), sys.stdin.isatty())
while not got:
    time.sleep(0.01)
time.sleep(0.2)
print(len(got), 'interrupts')
sys.exit(7)`
	python := testenv.Python(t)
	w := started(t, time.Minute, testcluster.Options{Size: 1})
	for _, mode := range []string{"--skip", "--worker"} {
		w.startOnHost(w.primary(), python, "-c", terminal, w.Binary, "on-primary", mode, "--", python, "-c", command).expectExit(7, "1 interrupts")
	}
}

// TestOnPrimaryDelaysHandovers checks that a switchover and a stop wait for the commands while they can write, and that a
// command cannot make a switchover fail.
func TestOnPrimaryDelaysHandovers(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "waits for several handovers")
	testenv.Tool(t, "sqlite3")
	w := newWorld(t, 2*time.Minute, testcluster.Options{Args: append(slices.Clip(calm), "--exec-stop-timeout", "1m")})
	// Only the first primary has its own job worker, which must stop during the wait for the commands.
	own := w.notes()
	w.Nodes[0].Args = append(slices.Clip(w.Nodes[0].Args), "--exec-primary",
		fmt.Sprintf(`trap 'echo stopped >>%s; exit' TERM; echo started >>%[1]s; while :; do sleep 0.05; done`, own.path))
	testenv.Must(t, w.Start(w.ctx))
	own.await("started")
	// The shell exits at SIGTERM, but its child writes once more.
	const worker = `(trap 'sleep 0.2; write && echo requeued; exit' TERM; write && echo working; while :; do sleep 0.05; done); true`
	workers := map[*testcluster.Node]*onPrimary{}
	for _, n := range w.Nodes {
		workers[n] = w.onPrimary(n, worker, "--worker")
	}
	switchover := func(n *testcluster.Node) error { _, err := n.Run(w.ctx, "switchover"); return err }
	stop := func(n *testcluster.Node) error { return errors.Join(n.Terminate(time.Minute), n.Start()) }
	primary := w.primary()
	for i, handOver := range []func(*testcluster.Node) error{switchover, stop} {
		workers[primary].await("working")
		gate := fmt.Sprint("gate", i)
		task := w.onPrimary(primary, "echo ready; until [ -e "+gate+" ]; do sleep 0.05; done; write", "--skip")
		task.await("ready")
		done := make(chan error, 1)
		go func() { done <- handOver(primary) }()
		workers[primary].await("requeued")
		own.await("stopped")
		w.onPrimary(primary, "exit 7", "--skip").expectExit(1, "no other host runs commands")
		response, err := http.Get("http://" + primary.HTTP + "/primary")
		testenv.Must(t, err)
		if response.Body.Close(); response.StatusCode != http.StatusOK {
			t.Errorf("/primary responds with %d during the wait", response.StatusCode)
		}
		testenv.Must(t, os.WriteFile(filepath.Join(w.Dir, gate), nil, 0o644))
		task.expectExit(0, "")
		testenv.Must(t, <-done)
		primary = w.primary(primary)
		testenv.Must(t, w.WaitSettled(w.ctx))
	}

	console := w.onPrimary(primary, "echo ready; until [ -e last ]; do sleep 0.05; done; write; exit 7")
	stubborn := w.onPrimary(primary, forkingWorker, "--worker")
	console.await("ready")
	child := stubborn.awaitChild(1)
	waitEnd := time.Now().Add(3 * time.Second) // at the earliest, because the commands get half of the timeout
	_, err := w.another(primary).Run(w.ctx, "switchover", "--timeout", "6s")
	testenv.Must(t, err)
	if outage := w.lastOutage(w.primary(primary)); outage > time.Since(waitEnd) {
		t.Errorf("the history counts the wait for the commands in an outage of %v", outage)
	}
	w.awaitGone(child)
	console.awaitPart("continues read-only")
	testenv.Must(t, os.WriteFile(filepath.Join(w.Dir, "last"), nil, 0o644))
	console.expectExit(7, "readonly database")
	if log := primary.LogTail(1 << 20); !strings.Contains(log, "no longer waiting for the commands") {
		t.Errorf("the node has not warned:\n%s", log)
	}
	_, err = primary.Run(w.ctx, "switchover", "--to", primary.Name)
	testenv.Must(t, err)
	stubborn.awaitChild(2)
}

// lastOutage waits until the history has the duration of the outage before the primary's term.
func (w *world) lastOutage(primary *testcluster.Node) (outage time.Duration) {
	w.t.Helper()
	w.waitUntil("the outage is recorded", func() bool {
		history, err := (&api.Client{Address: primary.HTTP}).History(w.ctx)
		testenv.Must(w.t, err)
		last := slices.MaxFunc(history.Failovers, func(a, b api.Failover) int { return cmp.Compare(a.Epoch, b.Epoch) })
		outage = time.Duration(last.OutageMS * float64(time.Millisecond))
		return outage > 0
	})
	return outage
}

// TestOnPrimaryCannotDelayAStop checks that a stop keeps its time limit, although --exec-stop-timeout is longer.
func TestOnPrimaryCannotDelayAStop(t *testing.T) {
	t.Parallel()
	if !long() {
		t.Skip("waits for a time limit; set LSNODE_LONG=1")
	}
	w := started(t, time.Minute, testcluster.Options{Args: append(slices.Clip(calm), "--exec-stop-timeout", "10m")})
	primary := w.primary()
	console := w.onPrimary(primary, "echo ready; exec sleep 1000")
	console.await("ready")
	child := w.onPrimary(primary, forkingWorker, "--worker").awaitChild(1)
	testenv.Must(t, primary.Terminate(30*time.Second))
	if log := primary.LogTail(1 << 20); !strings.Contains(log, "databases handed over") {
		t.Errorf("the node has not handed over:\n%s", log)
	}
	w.awaitGone(child)
	testenv.Must(t, console.cmd.Process.Signal(syscall.SIGTERM))
	console.expectExit(128+int(syscall.SIGTERM), "warning")
}

// TestOnPrimaryWorkerEndsWithTheLease checks that no worker remains on a host whose node is cut off, suspended or killed,
// and that the next primary's worker starts.
func TestOnPrimaryWorkerEndsWithTheLease(t *testing.T) {
	t.Parallel()
	if !long() {
		t.Skip("waits for three failovers; set LSNODE_LONG=1")
	}
	w := started(t, 3*time.Minute, testcluster.Options{Namespace: true, Args: append(slices.Clip(calm), "--exec-stop-timeout", "10m")})
	workers := map[*testcluster.Node]*onPrimary{}
	for _, n := range w.Nodes {
		workers[n] = w.onPrimary(n, forkingWorker, "--worker")
	}
	type action func(*testcluster.Node) error
	primary, starts := w.primary(), map[*testcluster.Node]int{}
	for _, fault := range []struct{ begin, end action }{
		{func(n *testcluster.Node) error { return w.Network.Cut(slices.Index(w.Nodes, n) + 1) }, func(*testcluster.Node) error { return w.Network.Heal() }},
		{(*testcluster.Node).Stop, (*testcluster.Node).Cont},
		{func(n *testcluster.Node) error { n.Kill(); return nil }, (*testcluster.Node).Start},
	} {
		starts[primary]++
		child := workers[primary].awaitChild(starts[primary])
		testenv.Must(t, fault.begin(primary))
		w.awaitGone(child)
		successor := w.primary(primary)
		testenv.Must(t, fault.end(primary))
		testenv.Must(t, w.WaitSettled(w.ctx))
		if got := strings.Count(workers[primary].read(), "child "); got != starts[primary] {
			t.Fatalf("the worker has started on %s, which is not the primary:\n%s", primary.Name, workers[primary].read())
		}
		primary = successor
	}
	workers[primary].awaitChild(starts[primary] + 1)
}
