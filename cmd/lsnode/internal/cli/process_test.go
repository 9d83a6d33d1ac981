package cli

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/optional/proxy"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// asProgram is the environment variable that makes the test binary run as lsnode.
const asProgram = "LSNODE_TEST_AS_PROGRAM"

// installedIn is the environment variable that names a directory with all files of the installed service.
const installedIn = "LSNODE_TEST_INSTALLED_IN"

func TestMain(m *testing.M) {
	if dir := os.Getenv(installedIn); dir != "" {
		packagePaths = installation{config: filepath.Join(dir, "lsnode.yml"), dropIns: dir, dataDir: dir}
	}
	// Run as lsnode if asProgram is set. A node starts its child processes "guard" and "sql-worker" with an
	// empty environment, and setup does the same for its probe, so recognize those by their first argument.
	if os.Getenv(asProgram) == "1" || len(os.Args) > 1 && (os.Args[1] == "guard" || os.Args[1] == "sql-worker" || os.Args[1] == "setup") {
		os.Exit(Main(Program{}))
	}
	// A test is serial if it changes the environment, the standard logger or the manual. It is also serial if it locks a
	// file repeatedly or runs a script that it wrote, because another test's child holds its descriptors until exec.
	testenv.Parallel(3) // the slow tests mostly wait for nodes
	os.Exit(m.Run())
}

// output collects a process's output. It is safe for concurrent use.
type output struct {
	mu   sync.Mutex
	text bytes.Buffer // guarded by mu
}

// Write implements [io.Writer].
func (o *output) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.Write(b)
}

// String returns the output so far.
func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.String()
}

// startProgram starts lsnode as a separate process and captures its standard error. The process is killed
// when the test ends.
func startProgram(t *testing.T, args ...string) (cmd *exec.Cmd, log *output) {
	t.Helper()
	testenv.Extended(t, "starts a real node")
	log = new(output)
	cmd = exec.Command(os.Args[0], args...)
	cmd.Env = append(os.Environ(), asProgram+"=1")
	cmd.Stdout, cmd.Stderr = io.Discard, log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		if t.Failed() {
			t.Logf("log:\n%s", log)
		}
	})
	return cmd, log
}

// await polls the callback until it returns nil, and fails the test after a minute.
func await(t *testing.T, what string, try func(context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := testenv.Retry(ctx, func() error { return try(ctx) }); err != nil {
		t.Fatalf("%s: %v", what, err)
	}
}

// sqlite runs sql in the sqlite3 shell, which is a separate process like a real application.
func sqlite(t *testing.T, path, sql string) (string, error) {
	t.Helper()
	testenv.Tool(t, "sqlite3")
	out, err := exec.Command("sqlite3", path, sql).CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// "lsnode release" makes a read-only replica writable, even if an earlier argument is not a database.
func TestRelease(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	db := filepath.Join(dir, "app.db")
	if out, err := sqlite(t, db, "PRAGMA journal_mode=wal; CREATE TABLE t(x)"); err != nil {
		t.Fatal(out, err)
	}
	f, err := os.OpenFile(db, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt([]byte{'L'}, 18); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	const write = "INSERT INTO t VALUES(1); SELECT count(*) FROM t"
	if out, err := sqlite(t, db, write); err == nil || !strings.Contains(out, "readonly") {
		t.Fatalf("write on a copy: %q, %v", out, err)
	}
	other := writeFile(t, filepath.Join(dir, "other"), strings.Repeat("no database\n", 1000))
	got := call(t, nil, nil, "release", other, db)
	if got.code != 1 || !strings.Contains(got.err, other) || !strings.Contains(got.err, db+" is now an ordinary database") {
		t.Errorf("release: %+v", got)
	}
	if out, err := sqlite(t, db, write); err != nil || out != "1" {
		t.Errorf("write after release: %q, %v", out, err)
	}
}

// A single node becomes primary, answers commands, proxies requests, locks its data directory, and exits
// cleanly on SIGTERM.
func TestOneNode(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	data := filepath.Join(dir, "data")
	application := httptest.NewServer(http.NotFoundHandler())
	defer application.Close()
	config := writeFile(t, filepath.Join(dir, "lsnode.yml"), strings.Join([]string{
		"name: n1", "data-dir: " + data, "db: [" + filepath.Join(dir, "app.db") + ", " + filepath.Join(dir, "log.db") + "]", "listen: 127.0.0.1:0", "http: 127.0.0.1:0",
		"proxy: 127.0.0.1:0=" + strings.TrimPrefix(application.URL, "http://"), "proxy-db: app", "",
	}, "\n"))
	for _, name := range []string{"app.db", "log.db"} {
		if out, err := sqlite(t, filepath.Join(dir, name), "CREATE TABLE t(x); INSERT INTO t VALUES(1)"); err != nil {
			t.Fatal(out, err)
		}
	}
	cmd, log := startProgram(t, "run", "--config", config)
	client := new(api.Client)
	await(t, "become ready", func(ctx context.Context) (err error) {
		if client.Address, err = readAddress(data); err != nil {
			return err
		}
		return client.Ready(ctx)
	})
	st, err := client.Status(t.Context())
	if err != nil || st.Node != "n1" || st.Role != api.RolePrimary || len(st.Databases) != 2 || st.Databases[0].State != api.StatePrimary {
		t.Errorf("status %+v, %v", st, err)
	}
	got := call(t, nil, nil, "status", "--config", config)
	if got.code != 0 || !strings.Contains(got.out, "this node n1 (primary)") {
		t.Errorf("status command: %+v", got)
	}
	if got := call(t, nil, nil, "wait", "app", st.Databases[0].Bookmark, "--data-dir", data); got.code != 0 {
		t.Errorf("wait command: %+v", got)
	}
	if got := call(t, nil, nil, "switchover", "--data-dir", data); got.code != 1 {
		t.Errorf("switchover with nobody to hand over to: %+v", got)
	}

	// Find the proxy's address in the log, and send a request through it. The response must have a header that
	// identifies the latest commit of "app". The header must omit the other database, because the proxy-db
	// setting names only "app".
	_, rest, _ := strings.Cut(log.String(), `"msg":"proxy","listen":"`)
	front, _, _ := strings.Cut(rest, `"`)
	answer, err := http.Get("http://" + front)
	if err != nil {
		t.Fatal(err)
	}
	_ = answer.Body.Close()
	if mark := answer.Header.Get(proxy.HeaderBookmark); mark != "app="+st.Databases[0].Bookmark || answer.StatusCode != http.StatusNotFound {
		t.Errorf("the proxy answers %s with bookmark %q, want that of app only: %+v", answer.Status, mark, st.Databases)
	}

	// Only one process at a time may use a data directory.
	second, secondLog := startProgram(t, "run", "--config", config)
	var exit *exec.ExitError
	if err := second.Wait(); !errors.As(err, &exit) || exit.ExitCode() != 1 || !strings.Contains(secondLog.String(), data) {
		t.Errorf("second process on the data dir: %v, log %s", err, secondLog)
	}

	if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Wait(); err != nil || !strings.Contains(log.String(), `"msg":"stopped"`) {
		t.Errorf("after SIGTERM: %v", err)
	}
	if got := call(t, nil, nil, "status", "--data-dir", data); got.code != 1 {
		t.Errorf("status of a stopped node: %+v", got)
	}
}

// A node becomes ready even if the reading end of its log pipe is closed. A SIGHUP does not stop it, even
// though it has no configuration file to reload. It exits cleanly on SIGTERM.
func TestNodeSurvivesClosedLog(t *testing.T) {
	testenv.Extended(t, "is slow")
	t.Parallel()
	dir := t.TempDir()
	data := filepath.Join(dir, "data")
	reader, log, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	cmd := exec.Command(os.Args[0], "run", "--name", "n1", "--data-dir", data, "--db-dir", dir, "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0")
	cmd.Env, cmd.Stderr = append(os.Environ(), asProgram+"=1"), log
	if err := errors.Join(cmd.Start(), reader.Close()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Process.Kill() })
	client := new(api.Client)
	ready := func(ctx context.Context) (err error) {
		if client.Address, err = readAddress(data); err != nil {
			return err
		}
		return client.Ready(ctx)
	}
	await(t, "become ready", ready)
	if err := cmd.Process.Signal(syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	await(t, "be ready still", ready)
	if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Wait(); err != nil {
		t.Errorf("after SIGTERM: %v", err)
	}
}
