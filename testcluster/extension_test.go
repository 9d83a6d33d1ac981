package testcluster_test

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/optional/extension"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// SQLite result codes. A write to a read-only replica returns SQLITE_READONLY. A commit returns
// SQLITE_WARNING if it succeeded locally but the extension could not confirm that a quorum or the archive
// has it.
const (
	readonly    = 8
	unconfirmed = 28
)

// library returns the path of the SQLite extension, lsnode.so. The first call extracts the file with "lsnode
// extension".
var library = sync.OnceValues(func() (string, error) {
	program, err := build()
	if err != nil {
		return "", err
	}
	path := filepath.Join(buildDir, "lsnode.so")
	if said, err := exec.Command(program, "extension", "-o", path).CombinedOutput(); err != nil {
		return "", fmt.Errorf("%w: %s", err, said)
	}
	return path, nil
})

// connections is a pool of long-lived SQLite connections in a Python process, testdata/connections.py.
type connections struct {
	w   *world
	in  *os.File
	out *bufio.Reader
	cmd *exec.Cmd
}

// result is the outcome of a statement. Code 0 means success.
type result struct {
	Rows  [][]any
	Code  int
	Error string
}

func (r result) String() string {
	if r.Code != 0 {
		return fmt.Sprintf("error %d: %s", r.Code, r.Error)
	}
	return strings.Trim(fmt.Sprint(r.Rows), "[]")
}

// connect opens count connections to path, each with lsnode.so loaded.
func (w *world) connect(path string, count int) *connections {
	w.t.Helper()
	so, err := library()
	testenv.Must(w.t, err)
	cmd, in, out := w.startPiped(testenv.Python(w.t), filepath.Join("testdata", "connections.py"), path, so, fmt.Sprint(count))
	return &connections{w: w, in: in, out: out, cmd: cmd}
}

// startPiped starts a process with pipes for its stdin and stdout. The process is killed when the test
// ends.
func (w *world) startPiped(argv ...string) (cmd *exec.Cmd, in *os.File, out *bufio.Reader) {
	w.t.Helper()
	cmd = exec.CommandContext(w.ctx, argv[0], argv[1:]...)
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	output, err := cmd.StdoutPipe()
	testenv.Must(w.t, err)
	read, write, err := os.Pipe()
	testenv.Must(w.t, err)
	cmd.Stdin = read
	testenv.Must(w.t, cmd.Start())
	testenv.Must(w.t, read.Close())
	w.t.Cleanup(func() { _, _, _ = write.Close(), cmd.Process.Kill(), cmd.Wait() })
	return cmd, write, bufio.NewReader(output)
}

func (c *connections) send(number int, sql string) {
	c.w.t.Helper()
	_, err := fmt.Fprintln(c.in, number, sql)
	testenv.Must(c.w.t, err)
}

func (c *connections) receive(to any) {
	c.w.t.Helper()
	line, err := c.out.ReadBytes('\n')
	testenv.Must(c.w.t, err)
	testenv.Must(c.w.t, json.Unmarshal(line, to))
}

// run runs a statement on one of the connections.
func (c *connections) run(number int, sql string) (r result) {
	c.w.t.Helper()
	c.send(number, sql)
	c.receive(&r)
	return r
}

// want runs statements in order on the connection with the given number. It checks that the last statement's
// result, formatted as text, equals the want argument. All other statements must succeed.
func (c *connections) want(number int, want string, statements ...string) {
	c.w.t.Helper()
	for i, sql := range statements {
		r := c.run(number, sql)
		if last := i == len(statements)-1; last && r.String() != want || !last && r.Code != 0 {
			c.w.t.Errorf("connection %d: %s: %s, want %q; lsnode_error() is %s", number, sql, r, want, c.run(number, "SELECT lsnode_error()"))
		}
	}
}

// TestPoolSurvivesSwitchover checks that connections opened on a follower can write once the node is primary.
// Each connection tries a different kind of write after the switchover. The original primary's connections must
// be able to write after a switchover back.
func TestPoolSurvivesSwitchover(t *testing.T) {
	t.Parallel()
	w := started(t, time.Minute, testcluster.Options{
		Size: 3, Databases: []string{testcluster.DatabaseName, "second"}, Args: append([]string{"--extension"}, calm...),
	})
	a := w.primary()
	b := w.Nodes[(slices.Index(w.Nodes, a)+1)%3]
	firsts := [][]string{
		{"INSERT INTO pool VALUES(1)"},
		{"INSERT INTO pool VALUES(1) RETURNING 1"},
		{"BEGIN IMMEDIATE", "INSERT INTO pool VALUES(1)", "COMMIT"},
		{"BEGIN", "SELECT count(*) FROM pool", "INSERT INTO pool VALUES(1)", "COMMIT"},
		{"SAVEPOINT s", "UPDATE pool SET x = 1 WHERE x = 0", "RELEASE s"},
		{"CREATE TABLE more(x)"},
		{"PRAGMA user_version = 7"},
		{"VACUUM"},
		{"BEGIN", "SELECT count(*) FROM second.item", "INSERT INTO pool VALUES(1)", "INSERT INTO second.item(n) VALUES(1)", "COMMIT"},
	}
	pools := map[*testcluster.Node]*connections{}
	for _, n := range []*testcluster.Node{a, b} {
		pools[n] = w.connect(n.DB(testcluster.DatabaseName), len(firsts))
		pools[n].want(len(firsts)-1, "", "ATTACH '"+n.DB("second")+"' AS second")
	}
	pools[a].want(0, "", "CREATE TABLE pool(x)")
	for i := range firsts {
		w.eventually("the table is there", func() bool { return pools[b].run(i, "SELECT count(*) FROM pool").String() == "0" }, nil)
		pools[b].want(i, "error 8: attempt to write a readonly database", "INSERT INTO pool VALUES(2)")
	}
	for round, n := range []*testcluster.Node{b, a} {
		for i, statements := range firsts {
			want := map[bool]string{true: "1"}[strings.Contains(statements[0], "RETURNING")]
			if round == 1 && strings.HasPrefix(statements[0], "CREATE") {
				statements = []string{"DROP TABLE more"}
			}
			w.asPrimary(n, pools[n], i, want, statements...)
		}
		for i := range firsts {
			pools[n].want(i, "ok", "PRAGMA integrity_check")
			pools[n].want(i, "1", "SELECT count(*) >= 4 FROM pool")
		}
	}
	w.makePrimary(a)
	for i := range firsts { // Node b is a follower again, so its connections must be read-only.
		pools[b].want(i, "error 8: attempt to write a readonly database", "INSERT INTO pool VALUES(2)")
	}
}

// makePrimary switches over to n. It retries, because on a busy machine the primary may change unexpectedly
// and a switchover may be temporarily impossible.
func (w *world) makePrimary(n *testcluster.Node) {
	w.t.Helper()
	var last error
	w.eventually(n.Name+" is primary", func() bool {
		if s, err := n.Status(w.ctx); err == nil && testcluster.IsPrimary(s) {
			return true
		}
		_, last = n.Run(w.ctx, "switchover", "--to", n.Name)
		return false
	}, &last)
}

// asPrimary makes n the primary and runs the statements on the connection with the given number, stopping at
// the first error. It checks that the final result, formatted as text, equals the want argument. If the result
// differs and n is no longer primary, asPrimary starts over.
func (w *world) asPrimary(n *testcluster.Node, c *connections, number int, want string, statements ...string) {
	w.t.Helper()
	for {
		w.makePrimary(n)
		var r result
		for _, sql := range statements {
			if r = c.run(number, sql); r.Code != 0 {
				break
			}
		}
		s, err := n.Status(w.ctx)
		switch {
		case r.String() == want:
			return
		case err == nil && testcluster.IsPrimary(s):
			w.t.Errorf("connection %d: %s: %s, want %q", number, statements, r, want)
			return
		}
		c.run(number, "ROLLBACK") // in case a transaction is still open
	}
}

// TestCommitSurvivesKill checks that killing the primary loses no commit that succeeded on a connection with
// lsnode's SQLite extension. A connection that was already open on the new primary must then be able to write.
func TestCommitSurvivesKill(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "waits for several failovers or restarts")
	w := started(t, time.Minute, testcluster.Options{Size: 3, Args: []string{"--extension"}})
	pools := map[*testcluster.Node]*connections{}
	for _, n := range w.Nodes {
		pools[n] = w.connect(n.DB(testcluster.DatabaseName), 1)
	}
	old := w.primary()
	w.eventually("a table is made", func() bool { // retry, because the primary may change on a busy machine
		old = w.primary()
		return pools[old].run(0, "CREATE TABLE IF NOT EXISTS filled(x)").Code == 0
	}, nil)
	for _, n := range w.Nodes {
		w.eventually("the table is there", func() bool { return pools[n].run(0, "SELECT count(*) FROM filled").Code == 0 }, nil)
	}
	pools[old].send(0, "fill filled")
	committed, enough := 0, 20+w.rng.IntN(200)
	for {
		var r result
		pools[old].receive(&r)
		if r.Code != 0 {
			t.Logf("%d commits, then %s", committed, r)
			break
		}
		if committed++; committed == enough {
			old.Kill()
		}
	}
	// Make sure that the primary is dead. The loop above kills it after a number of commits, but ends early if
	// a commit fails.
	old.Kill()
	n := w.primary(old)
	r := pools[n].run(0, fmt.Sprintf("SELECT count(*) FROM filled WHERE x <= %d", committed))
	if r.String() != fmt.Sprint(committed) {
		t.Errorf("of %d commits that returned %s are on %s", committed, r, n)
	}
	last := result{}
	w.eventually("a confirmed commit there", func() bool {
		last = pools[n].run(0, "INSERT INTO filled VALUES(0)")
		// Retry if the extension could not confirm that a quorum has the commit. With one node down, the wait
		// for a quorum can time out on a busy machine.
		return last.Code != unconfirmed
	}, &last)
	if last.Code != 0 {
		t.Errorf("the pool of the new primary: %s", last)
	}
}

// TestCommitWithoutMajority checks a commit on a primary whose followers are suspended. The commit must take
// effect locally, and the extension must report that it could not confirm replication to a quorum. A read-only
// error is also accepted, because the primary's lease may have expired.
func TestCommitWithoutMajority(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "starts a cluster for a less common case")
	w := started(t, time.Minute, testcluster.Options{Size: 3, Args: append([]string{"--extension"}, calm...)})
	n := w.primary()
	c := w.connect(n.DB(testcluster.DatabaseName), 2)
	w.asPrimary(n, c, 0, "", "CREATE TABLE lone(x)")
	c.want(1, "majority", "SELECT lsnode_commit_waits('majority', 0.3)")
	for _, other := range w.Nodes {
		if other != n {
			testenv.Must(w.t, other.Stop())
		}
	}
	r := c.run(1, "INSERT INTO lone VALUES(1)")
	if r.Code == unconfirmed {
		c.want(1, "1", "SELECT count(*) FROM lone")
	} else if r.Code != readonly { // A read-only error is fine: on a busy machine, the primary's lease may have expired already.
		t.Errorf("a commit that is on one of three nodes: %s", r)
	}
}

// TestCommitWaitsForArchive checks lsnode_commit_waits('archive') on a single node. This setting makes each
// commit wait until it is stored in the archive. It must work even for the commit that creates the database,
// when lsnode is not replicating the file yet. The test covers both --db and --db-dir.
func TestCommitWaitsForArchive(t *testing.T) {
	t.Parallel()
	w := newWorld(t, time.Minute, testcluster.Options{Size: 1, Databases: []string{}})
	n, dir, store := w.Nodes[0], filepath.Join(w.Dir, "dir"), "file://"+filepath.Join(w.Dir, "archive")
	testenv.Must(w.t, os.Mkdir(dir, 0o755))
	n.Args = append(calm, "--extension", "--archive", store, "--db-dir", dir, "--db", "named="+filepath.Join(w.Dir, "named.db"))
	testenv.Must(w.t, w.Start(w.ctx))
	w.primary()
	for name, path := range map[string]string{"named": filepath.Join(w.Dir, "named.db"), "found": filepath.Join(dir, "found.db")} {
		c := w.connect(path, 1)
		c.want(0, "archive", "SELECT lsnode_commit_waits('archive', 30)")
		for count, commit := range []string{"CREATE TABLE t(x)", "INSERT INTO t VALUES(1)"} {
			c.want(0, "", commit)
			restored := filepath.Join(w.Dir, fmt.Sprint(name, count))
			_, err := n.Exec(w.ctx, "restore", store+"/"+name, "-o", restored)
			testenv.Must(w.t, err)
			c.want(0, fmt.Sprint(count), "ATTACH '"+restored+"' AS restored", "SELECT count(*) FROM restored.t")
			c.want(0, "", "DETACH restored")
		}
	}
}

// TestExtensionConnections checks the extension's per-connection behavior on a single node: forks, wait
// settings, attached databases and node restarts.
func TestExtensionConnections(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	t.Parallel()
	w := started(t, time.Minute, testcluster.Options{
		Size: 1, Databases: []string{testcluster.DatabaseName, "second"}, Args: append([]string{"--extension"}, calm...),
	})
	n := w.primary()
	path := n.DB(testcluster.DatabaseName)
	c := w.connect(path, 2)
	c.want(0, "", "CREATE TABLE t(x)")
	c.want(0, "primary "+n.Name, "SELECT lsnode_role(), lsnode_primary()")

	// A forked child process runs the INSERT twice: on a new connection, and on the connection inherited from
	// its parent. Both must succeed.
	var forked []result
	c.send(0, "fork INSERT INTO t VALUES(1)")
	c.receive(&forked)
	if len(forked) != 2 || forked[0].Code != 0 || forked[1].Code != 0 {
		t.Errorf("after a fork: %v", forked)
	}
	c.want(0, "3", "INSERT INTO t VALUES(1)", "SELECT count(*) FROM t")

	// Make commits wait until they are archived, which fails because this node has no archive. The extension
	// reports the failed wait as SQLITE_WARNING, code 28.
	const fails = "error 28: warning message"
	c.want(1, fails, "SELECT lsnode_commit_waits('archive')", "INSERT INTO t VALUES(1)")
	c.want(1, fails, "BEGIN", "INSERT INTO t VALUES(2)", "COMMIT")
	if r := c.run(1, "SELECT lsnode_error()"); !strings.Contains(r.String(), "committed here, but not confirmed: ") || !strings.Contains(r.String(), "no archive") {
		t.Errorf("it says %s", r)
	}
	c.want(1, "1", "SELECT lsnode_error() IS NOT NULL") // reading the error does not clear it
	c.want(1, "error 1: no such table: none", "INSERT INTO none VALUES(1)")
	c.want(1, "error 1: no such savepoint: none", "BEGIN", "RELEASE none")
	// The previous BEGIN started a new transaction, which resets lsnode_error() to NULL.
	c.want(1, "<nil>", "ROLLBACK", "SELECT lsnode_error()")
	c.want(1, "", "BEGIN", "SELECT lsnode_transaction_waits('no')", "INSERT INTO t VALUES(3)", "COMMIT")
	c.want(1, "", "BEGIN", "SELECT lsnode_transaction_waits('no')", "INSERT INTO t VALUES(4)", "ROLLBACK")
	// This connection is set to wait until each commit is archived. lsnode_transaction_waits('no') overrode
	// that setting only for the two transactions above. The next INSERT therefore tries to wait, and reports an
	// error because the node has no archive.
	c.want(1, fails, "INSERT INTO t VALUES(5)")
	c.want(1, fails, "PRAGMA wal_autocheckpoint = 0", "INSERT INTO t VALUES(6)")
	c.want(1, fails, "PRAGMA wal_autocheckpoint = 1000", "INSERT INTO t VALUES(7)")
	c.want(1, "1,1,1,1,2,3,5,6,7", "SELECT group_concat(x) FROM t")

	// The connection is set to wait until each commit is archived. That setting covers attached databases that
	// lsnode replicates, so this commit reports an error: the node has no archive.
	c.want(1, fails, "ATTACH '"+n.DB("second")+"' AS second", "INSERT INTO second.item(n) VALUES(1)")
	c.want(1, "", "DETACH second")

	other := filepath.Join(w.Dir, "other.db") // a database that lsnode does not replicate
	c.want(1, "", "ATTACH '"+other+"' AS other", "PRAGMA other.journal_mode = WAL", "CREATE TABLE other.t(x)")
	c.want(1, "majority", "SELECT lsnode_commit_waits('majority', 0.2)")
	c.want(1, "", "BEGIN", "INSERT INTO t VALUES(4)", "INSERT INTO other.t VALUES(4)", "COMMIT")
	testenv.Must(w.t, os.Remove(extension.SocketPath(path)))
	c.want(1, "", "INSERT INTO other.t VALUES(5)")
	// The socket file is gone, but the extension's existing connection to the node still works.
	c.want(1, "", "INSERT INTO t VALUES(5)")
	n.Kill()
	c.want(1, "error 28: warning message", "INSERT INTO t VALUES(6)")
	testenv.Must(w.t, n.Start())
	c.want(1, "majority", "SELECT lsnode_commit_waits('majority', 60)")
	c.want(1, "", "INSERT INTO t VALUES(7)") // The commit blocks until the restarted node confirms it.
	// The application writes directly to the database file, so one INSERT above committed while lsnode was
	// down. lsnode_sync must confirm that a quorum has all earlier commits, including that one, and return a
	// bookmark.
	if r := c.run(1, "SELECT lsnode_sync()"); !strings.HasPrefix(r.String(), "lsb1-") {
		t.Errorf("sync: %s", r)
	}
}

// TestExtensionPath checks that SQLite can load the extension from the path that "lsnode extension" chooses
// by default.
func TestExtensionPath(t *testing.T) {
	testenv.Extended(t, "builds lsnode")
	testenv.Tool(t, "sqlite3")
	t.Parallel()
	program, err := build()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(program, "extension")
	cmd.Env = append(os.Environ(), "XDG_CACHE_HOME="+t.TempDir())
	path, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	output, err := exec.Command(installed(t, "sqlite3"), "-cmd", ".load "+strings.TrimSpace(string(path)), ":memory:", "SELECT lsnode_role() IS NULL").CombinedOutput()
	if string(output) != "1\n" || err != nil {
		t.Errorf("%s: %v: %s", path, err, output)
	}
}
