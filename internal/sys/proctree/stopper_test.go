package proctree

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// The scripts of the tests. "./manager", "./sudo", "./su" and "./logger" are shells under other names, and so stand for
// programs that are no shells.
var scripts = map[string]string{
	// job notes each SIGTERM. It exits soon after one, or finishes when the file "finish" exists.
	"job": `trap 'echo job-signal >>notes; stop=1' TERM; echo ready >>notes
		until [ "$stop" ] || [ -e finish ]; do sleep 0.01; done
		sleep 0.05; [ "$stop" ] || echo job-done >>notes`,
	// pool lets its job finish after SIGTERM.
	"pool": `trap 'echo pool-signal >>notes; (sleep 0.1; : >finish) &' TERM; ./manager job &
		until wait; do :; done`,
	// relay forwards SIGTERM to its command, and waits for it.
	"relay": `trap 'kill $!' TERM; "$@" & until wait; do :; done`,
	// impatient kills its command after SIGTERM.
	"impatient": `trap 'echo launcher-signal >>notes; kill -KILL $!' TERM; "$@" & wait $!`,
	"script":    "./manager pool; true",
	"trapping":  "trap : TERM; ./script; true",
}

// tree is a command in its own process group.
type tree struct {
	*Stopper
	t   *testing.T
	dir string
}

func startTree(t *testing.T, worker bool, argv ...string) *tree {
	tr := &tree{t: t, dir: t.TempDir()}
	for _, name := range []string{"manager", "sudo", "su", "logger"} {
		testenv.Must(t, os.Symlink("/bin/sh", filepath.Join(tr.dir, name)))
	}
	for name, text := range scripts {
		testenv.Must(t, os.WriteFile(filepath.Join(tr.dir, name), []byte("#!/bin/sh\n"+text), 0o755))
	}
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Dir, cmd.SysProcAttr = tr.dir, &syscall.SysProcAttr{Setpgid: true}
	testenv.Must(t, cmd.Start())
	exited := make(chan struct{})
	go func() { defer close(exited); _ = cmd.Wait() }()
	tr.Stopper = NewStopper(Command{First: cmd.Process.Pid, Exited: exited, Worker: worker,
		List:      func(known Table) Table { return List().Members(cmd.Process.Pid, known) },
		OnRefusal: func(refused Table, s syscall.Signal) { t.Errorf("%v was refused for %v", s, refused) }})
	t.Cleanup(func() { tr.finish(time.Now()) })
	testenv.Eventually(t, "the job starts", func() bool { return tr.notes() == "ready" })
	return tr
}

// notes returns the words that the scripts have noted, sorted.
func (tr *tree) notes() string {
	text, _ := os.ReadFile(filepath.Join(tr.dir, "notes"))
	return strings.Join(slices.Sorted(strings.FieldsSeq(string(text))), " ")
}

func (tr *tree) finish(killAt time.Time) {
	tr.t.Helper()
	testenv.Eventually(tr.t, "the stop ends", func() bool { return tr.Step(killAt) }, func() any { return tr.notes() })
}

func TestWorkerStopsItsOwnPool(t *testing.T) {
	for name, argv := range map[string][]string{
		"direct":                 {"./manager", "pool"},
		"sh -c":                  {"sh", "-c", "./manager pool; true"},
		"script":                 {"./script"},
		"scripts that wait":      {"./trapping"},
		"sudo":                   {"./sudo", "relay", "./manager", "pool"},
		"scripts under sudo":     {"./sudo", "relay", "./trapping"},
		"su":                     {"./su", "impatient", "./manager", "pool"},
		"su below a shell":       {"sh", "-c", "./su impatient ./manager pool; true"},
		"su under sudo":          {"./sudo", "relay", "./su", "impatient", "./manager", "pool"},
		"su with an older child": {"sh", "-c", "sleep 1000 & exec ./su impatient ./manager pool"},
		"script in su's session": {"./su", "impatient", "setsid", "./script"},
		"launcher that exits":    {"./manager", "script"},
		"launcher below a shell": {"sh", "-c", "trap : TERM; ./manager script; until [ -e finish ]; do sleep 0.01; done"},
		"orphan in the group":    {"sh", "-c", "trap : TERM; (./manager pool &); until [ -e finish ]; do sleep 0.01; done"},
	} {
		t.Run(name, func(t *testing.T) {
			tr := startTree(t, true, argv...)
			tr.Terminate()
			tr.Terminate()
			tr.finish(time.Now().Add(time.Hour))
			if got, want := tr.notes(), "job-done pool-signal ready"; got != want {
				t.Errorf("the processes noted %q, want %q", got, want)
			}
		})
	}
}

func TestServerGetsSIGTERMAsAGroup(t *testing.T) {
	tr := startTree(t, false, "./manager", "pool")
	tr.Terminate()
	tr.finish(time.Time{})
	if got, want := tr.notes(), "job-signal pool-signal ready"; got != want {
		t.Errorf("the processes noted %q, want %q", got, want)
	}
}

func TestSuGetsNoSignal(t *testing.T) {
	for _, worker := range []bool{false, true} {
		tr := startTree(t, worker, "./su", "impatient", "./manager", "job")
		tr.Terminate()
		tr.GiveNotice()
		tr.finish(time.Time{})
		if got, want := tr.notes(), "job-signal ready"; got != want {
			t.Errorf("worker %t: the processes noted %q, want %q", worker, got, want)
		}
	}
}

// "su -c" starts a session. A script with a trap neither exits nor forwards the signal while its server runs.
func TestServerInSessionOfSuGetsSIGTERMAsAGroup(t *testing.T) {
	testenv.Tool(t, "setsid")
	tr := startTree(t, false, "./su", "impatient", "setsid", "sh", "-c", "trap : TERM; ./manager job; true")
	tr.Terminate()
	tr.finish(time.Time{})
	if got, want := tr.notes(), "job-signal ready"; got != want {
		t.Errorf("the processes noted %q, want %q", got, want)
	}
}

func TestWorkersLogWriterReceivesTheLastOutput(t *testing.T) {
	// The helper inherits the pipe, so tee exits only after the helper has got SIGTERM.
	const worker = `trap 'stop=1' TERM; echo ready; until [ "$stop" ]; do sleep 0.01; done
		(trap - TERM; echo last-line; exec sleep 1000) & until grep -q last-line notes; do sleep 0.01; done`
	tr := startTree(t, true, "sh", "-c", `./manager -c "$0" | tee notes`, worker)
	tr.Terminate()
	tr.finish(time.Time{})
	if got, want := tr.notes(), "last-line ready"; got != want {
		t.Errorf("the processes noted %q, want %q", got, want)
	}
}

func TestWorkerWithTheNameOfALogWriterGetsSIGTERM(t *testing.T) {
	for name, argv := range map[string][]string{
		"below a shell":             {"sh", "-c", "./logger job; true"},
		"first process with a pipe": {"sh", "-c", "mkfifo input; exec ./logger job <>input"},
	} {
		t.Run(name, func(t *testing.T) {
			tr := startTree(t, true, argv...)
			tr.Terminate()
			tr.finish(time.Time{})
			if got, want := tr.notes(), "job-signal ready"; got != want {
				t.Errorf("the processes noted %q, want %q", got, want)
			}
		})
	}
}

func TestWorkersChildGetsSIGTERMOnlyShortlyBeforeAKill(t *testing.T) {
	tr := startTree(t, true, "./manager", "-c", "trap : TERM; ./manager job; true")
	tr.Terminate()
	for _, killAt := range []time.Time{{}, time.Now().Add(time.Hour)} {
		if tr.Step(killAt) || len(tr.terminated) != 1 {
			t.Fatalf("long before a kill, SIGTERM went to %v", tr.terminated)
		}
	}
	testenv.Eventually(t, "the stop ends", func() bool { return tr.Step(time.Now().Add(Notice)) })
	if got, want := tr.notes(), "job-signal ready"; got != want || len(tr.Killed()) > 0 {
		t.Errorf("the processes noted %q, want %q; killed: %v", got, want, tr.Killed())
	}
}

// Many programs skip their cleanup at a second SIGTERM, and a cleanup may run further commands.
func TestNoticeRepeatsNoSignalAndSparesLaterCommands(t *testing.T) {
	tr := startTree(t, true, "./manager", "-c", `trap 'echo signal >>notes' TERM; echo ready >>notes
		await() { until [ -e $1 ]; do sleep 0.01; done; }; await cleanup; ./manager job; await exit`)
	step := func(file, want string) {
		t.Helper()
		testenv.Must(t, os.WriteFile(filepath.Join(tr.dir, file), nil, 0o644))
		testenv.Eventually(t, "the processes note "+want, func() bool { return len(tr.notes()) >= len(want) })
		if got := tr.notes(); got != want {
			t.Fatalf("the processes noted %q, want %q", got, want)
		}
	}
	tr.Terminate()
	step("nothing", "ready signal")
	tr.GiveNotice()
	step("cleanup", "ready ready signal")
	tr.GiveNotice()
	step("finish", "job-done ready ready signal")
}

func TestNoticeReachesParentsBeforeTheirChildren(t *testing.T) {
	table := Table{7: {start: 2}, 8: {start: 2}, 900: {start: 1}, 5: {start: 3}}
	if got, want := table.oldestFirst(), []int{900, 7, 8, 5}; !slices.Equal(got, want) {
		t.Errorf("order = %v, want %v", got, want)
	}
}

func TestShellsChildInAnotherGroupWaitsForItsParent(t *testing.T) {
	testenv.Tool(t, "setsid")
	tr := startTree(t, true, "sh", "-c", "trap : TERM; setsid ./manager job & until wait; do :; done")
	if tr.Terminate(); tr.Step(time.Time{}) || len(tr.terminated) != 1 {
		t.Errorf("SIGTERM went to %v, want only the shell", tr.terminated)
	}
}

func TestWorkersChildThatStartsDuringTheStopGetsSIGTERM(t *testing.T) {
	tr := startTree(t, true, "sh", "-c",
		"trap 'trap - TERM; sleep 1000 & exit' TERM; echo ready >>notes; while :; do sleep 0.01; done")
	tr.Terminate()
	tr.finish(time.Time{})
}

func TestWorkersLastJobKeepsTheHelperThatItStarts(t *testing.T) {
	const worker = `trap '(./manager job &)' TERM; echo ready >>notes; until [ -e exit ]; do sleep 0.01; done`
	for _, argv := range [][]string{{"./manager", "-c", worker}, {"sh", "-c", `./manager -c "$0"; true`, worker}} {
		tr := startTree(t, true, argv...)
		tr.Terminate()
		testenv.Eventually(t, "the helper starts", func() bool { return tr.notes() == "ready ready" })
		signaled := len(tr.terminated)
		if tr.Step(time.Time{}) || len(tr.terminated) > signaled {
			t.Fatalf("%s: the helper got SIGTERM while the job may need it", argv[0])
		}
		testenv.Must(t, os.WriteFile(filepath.Join(tr.dir, "exit"), nil, 0o644))
		tr.finish(time.Time{})
		if got, want := tr.notes(), "job-signal ready ready"; got != want {
			t.Errorf("%s: the processes noted %q, want %q", argv[0], got, want)
		}
	}
}

func TestWorkersDaemonOutlastsTheFirstProcess(t *testing.T) {
	tr := startTree(t, true, "./manager", "-c", "trap '' TERM; until [ -e exit ]; do sleep 0.01; done & echo ready >>notes; wait")
	daemon := exec.Command("sleep", "1000")
	testenv.Must(t, daemon.Start())
	defer func() { _ = daemon.Process.Kill(); _ = daemon.Wait() }()
	tr.Include(Table{daemon.Process.Pid: Get(daemon.Process.Pid)})
	tr.Terminate()
	if tr.Step(time.Time{}) || tr.isTerminated(daemon.Process.Pid) {
		t.Fatal("the daemon got SIGTERM while the worker may need it")
	}
	testenv.Must(t, os.WriteFile(filepath.Join(tr.dir, "exit"), nil, 0o644))
	if tr.finish(time.Time{}); Get(daemon.Process.Pid).Runs() {
		t.Error("the daemon has outlasted the stop")
	}
}

func TestKillEndsEveryProcess(t *testing.T) {
	for _, worker := range []bool{false, true} {
		tr := startTree(t, worker, "sh", "-c", "trap '' TERM; sleep 1000 & echo ready >>notes; wait")
		tr.Terminate()
		tr.finish(time.Now())
		if killed := tr.Killed(); len(killed) != 2 || len(killed.StillRunning()) > 0 {
			t.Errorf("killed %v, of which %v still run", killed, killed.StillRunning())
		}
	}
}
