package cli

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// examplesDriver is Python code that exercises the cache, job queue and live update examples in
// docs/changes.md. It writes to the database through a separate sqlite3 process.
const examplesDriver = `
import sqlite3, subprocess, sys, time
from wsgiref.simple_server import make_server

path = sys.argv[1]
db = sqlite3.connect(path, check_same_thread=False, timeout=10, isolation_level=None)

def write(sql):
    subprocess.run(["sqlite3", "-cmd", ".timeout 10000", path, sql], check=True, stdout=subprocess.DEVNULL)

def until(what, ok):
    end = time.time() + 60
    while not ok():
        assert time.time() < end, what
        time.sleep(0.01)

# The cache forgets what has changed, and nothing else.
assert orders_of(1) == []
write("INSERT INTO orders VALUES(7, 1, 'open')")
until("the cache shows a new order", lambda: orders_of(1) == [(7, "open")])
write("UPDATE orders SET status = 'paid'")
until("the cache shows its new status", lambda: orders_of(1) == [(7, "paid")])

# Workers do what somebody else adds.
done = []
def run(task): done.append(task)
write("INSERT INTO jobs(task) VALUES('before')")
threading.Thread(target=work, daemon=True).start()
until("the first job is done", lambda: done == ["before"])
write("INSERT INTO jobs(task) VALUES('one'), ('two')")
until("all jobs are done", lambda: done == ["before", "one", "two"])

# A browser is told.
server = make_server("127.0.0.1", 0, live)
threading.Thread(target=server.serve_forever, daemon=True).start()
page = urllib.request.urlopen("http://127.0.0.1:%d/" % server.server_port, timeout=60)
told = lambda: (page.readline(), page.readline())
assert told() == (b"data: orders\n", b"\n")
write("INSERT INTO notes VALUES('nobody listens')")
write("INSERT INTO orders VALUES(8, 2, 'open')")
assert told() == (b"data: orders\n", b"\n")
print("good")
`

// The Python examples in docs/changes.md for a cache, a job queue and live browser updates work as described.
func TestPageOfChanges(t *testing.T) {
	t.Parallel()
	python, err := exec.LookPath("python3")
	if err != nil {
		testenv.Missing(t, testenv.Tools, "needs python3")
	}
	h := host{dir: t.TempDir()}
	if err := os.MkdirAll(filepath.Join(h.dir, "srv"), 0o755); err != nil {
		t.Fatal(err)
	}
	db := h.mapPaths("/srv/app/app.db")
	if out, err := sqlite(t, db, "CREATE TABLE orders(id INTEGER PRIMARY KEY, customer, status); CREATE TABLE customers(id, name); CREATE TABLE notes(text);"+
		"CREATE TABLE jobs(id INTEGER PRIMARY KEY, task, taken DEFAULT 0)"); err != nil {
		t.Fatal(out, err)
	}
	startProgram(t, shellWords(h.mapPaths("run --name n1 --data-dir /var/lib/lsnode --db app=/srv/app/app.db --listen 127.0.0.1:0 --http 127.0.0.1:0"))...)
	client := new(api.Client)
	await(t, "become ready", func(ctx context.Context) (err error) {
		if client.Address, err = readAddress(h.mapPaths("/var/lib/lsnode")); err != nil {
			return err
		}
		return client.Ready(ctx)
	})
	var script strings.Builder
	for _, p := range pages(t) {
		for _, b := range p.blocks {
			if p.path == "docs/changes.md" && b.lang == "python" {
				script.WriteString(strings.ReplaceAll(strings.Join(b.lines, "\n"), "127.0.0.1:7480", client.Address) + "\n\n")
			}
		}
	}
	out, err := exec.CommandContext(t.Context(), python, "-c", script.String()+examplesDriver, db).CombinedOutput()
	if err != nil || !strings.HasSuffix(string(out), "good\n") {
		t.Errorf("%v\n%s", err, out)
	}
}
