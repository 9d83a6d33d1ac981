package testcluster_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// celeryTasks is a Celery application. Each worker fills its pool with tasks, which end only after its shutdown has begun.
const celeryTasks = `
import os, sqlite3, time
from celery import Celery, signals

app = Celery('tasks', broker='redis+socket://' + os.path.abspath('redis.sock'))
stopping = 'stopping-%d' % os.getpid()
app.conf.task_default_queue = 'queue-%d' % os.getpid()

def record(state):
    db = sqlite3.connect(os.environ['DATABASE'], isolation_level=None, timeout=30)
    db.execute('INSERT INTO task VALUES(?)', (state,))
    db.close()

@app.task
def job():
    record('started')
    while not os.path.exists(stopping):
        time.sleep(0.05)
    time.sleep(0.5)
    record('finished')

@signals.worker_ready.connect
def enqueue(**_):
    job.delay()
    job.delay()

@signals.worker_shutting_down.connect
def release(**_):
    open(stopping, 'w').close()
`

// TestCeleryFinishesItsTasksInSwitchovers runs Debian's Celery under both --exec-primary and "lsnode on-primary --worker". It
// needs the packages python3-celery, python3-redis and redis-server.
func TestCeleryFinishesItsTasksInSwitchovers(t *testing.T) {
	if !long() {
		t.Skip("performs thirty switchovers; set LSNODE_LONG=1")
	}
	testenv.Tool(t, "sqlite3", "redis-server")
	python := testenv.Python(t)
	if out, err := exec.Command(python, "-c", "import celery, redis").CombinedOutput(); err != nil {
		testenv.Missing(t, testenv.Tools, "needs python3-celery and python3-redis: %s", out)
	}
	celery := python + " -m celery -A tasks worker --concurrency 2 --without-mingle --without-gossip"
	for name, command := range map[string]string{
		"directly":      "exec " + celery,
		"behind sh -c":  celery + "; echo exited",
		"behind script": "exec ./worker.sh",
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, 10*time.Minute, testcluster.Options{Size: 2, Args: append(slices.Clip(calm), "--exec-stop-timeout", "50s")})
			script := "#!/bin/bash\ntrap 'echo stopping' TERM\n" + celery + "\necho exited\n"
			testenv.Must(t, os.WriteFile(filepath.Join(w.Dir, "worker.sh"), []byte(script), 0o755))
			testenv.Must(t, os.WriteFile(filepath.Join(w.Dir, "tasks.py"), []byte(celeryTasks), 0o644))
			w.switchOverCelery(command)
		})
	}
}

// switchOverCelery runs a shell command in both ways on every host, and checks the tasks' rows after each of ten switchovers.
func (w *world) switchOverCelery(command string) {
	const tasksPerTerm = 4 // two workers with two processes each
	on := func(n *testcluster.Node) string {
		return fmt.Sprintf("export DATABASE=%s; until [ -e ready -a -e redis.sock ]; do sleep 0.1; done; %s", n.DB(testcluster.DatabaseName), command)
	}
	query := func(n *testcluster.Node, sql string) string {
		out, _ := exec.Command("sqlite3", "-cmd", ".timeout 5000", n.DB(testcluster.DatabaseName), sql).CombinedOutput()
		return strings.TrimSpace(string(out)) // an error differs from every expected result
	}
	has := func(n *testcluster.Node, state string, terms int) bool {
		return query(n, "SELECT count(*) FROM task WHERE state = '"+state+"'") == fmt.Sprint(terms*tasksPerTerm)
	}
	for _, n := range w.Nodes {
		n.Args = append(slices.Clip(n.Args), "--exec-dir", w.Dir, "--exec-primary", on(n))
	}
	testenv.Must(w.t, w.Start(w.ctx))
	primary := w.primary()
	if out := query(primary, "CREATE TABLE task(state)"); out != "" {
		w.t.Fatal(out)
	}
	testenv.Must(w.t, os.WriteFile(filepath.Join(w.Dir, "ready"), nil, 0o644))
	w.startOnHost(primary, "redis-server", "--port", "0", "--unixsocket", "redis.sock", "--save", "")
	for _, n := range w.Nodes {
		w.onPrimary(n, on(n), "--worker")
	}
	for term := 1; term <= 10; term++ {
		w.waitUntil(fmt.Sprint("the tasks of term ", term, " start"), func() bool { return has(primary, "started", term) })
		_, err := primary.Run(w.ctx, "switchover", "--timeout", "1m")
		testenv.Must(w.t, err)
		if primary = w.primary(primary); !has(primary, "finished", term) {
			w.t.Fatalf("after switchover %d, the tasks are:\n%s", term, query(primary, "SELECT state, count(*) FROM task GROUP BY 1"))
		}
	}
}
