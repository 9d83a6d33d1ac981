package connections

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/optional/extension/native"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// python is a running testdata/application.py.
type python struct {
	*exec.Cmd
	in  io.WriteCloser
	out *bufio.Reader
}

// start runs testdata/application.py in a new process group, after the words of prefix, and waits until it is ready.
func start(t *testing.T, path, extension, statements string, prefix ...string) *python {
	t.Helper()
	words := append(prefix, testenv.Python(t), "-I", "testdata/application.py", path, extension, statements)
	p := &python{Cmd: exec.Command(words[0], words[1:]...)}
	p.Stderr, p.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Setpgid: true}
	in, err1 := p.StdinPipe()
	out, err2 := p.StdoutPipe()
	testenv.Must(t, errors.Join(err1, err2, p.Start()))
	p.in, p.out = in, bufio.NewReader(out)
	t.Cleanup(func() { _ = in.Close(); _ = p.Wait() })
	if line, err := p.out.ReadString('\n'); line != "ready\n" {
		t.Fatalf("the application printed %q: %v", line, err)
	}
	return p
}

// writes reports whether all connections of the application can write.
func (p *python) writes() bool {
	fmt.Fprintln(p.in)
	line, _ := p.out.ReadString('\n')
	return line == "writes\n"
}

// fenced creates a database in WAL mode whose header makes it read-only, and returns a function that lifts the fence.
// Like a node, it keeps the -wal and -shm files from being deleted.
func fenced(t *testing.T, path string) (unfence func()) {
	t.Helper()
	testenv.Must(t, exec.Command("sqlite3", path, "pragma journal_mode=wal", "create table t(v)").Run())
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	testenv.Must(t, err)
	t.Cleanup(func() { file.Close() })
	const writeVersion, sharedLock = 18, 0x40000002
	testenv.Must(t, unix.FcntlFlock(file.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK, Start: sharedLock, Len: 510}))
	_, err = file.WriteAt([]byte{3}, writeVersion)
	testenv.Must(t, err)
	return func() {
		_, err := file.WriteAt([]byte{2}, writeVersion)
		testenv.Must(t, errors.Join(err, exec.Command("sqlite3", path, "create table discards_caches(v)").Run()))
	}
}

func requireTools(t *testing.T) {
	testenv.Extended(t, "starts many processes")
	testenv.Tool(t, "sqlite3")
	t.Parallel()
}

// The inspection must find a reason for a restart exactly if a real write fails afterwards.
func TestInspectPredictsWhetherWritesFail(t *testing.T) {
	requireTools(t)
	testenv.Tool(t, "cc")
	library, err := native.Load(t.Context())
	extension := filepath.Join(t.TempDir(), "lsnode.so")
	testenv.Must(t, errors.Join(err, os.WriteFile(extension, library, 0o755)))
	for name, c := range map[string]struct {
		statements string
		writes     bool
		recovering int
	}{
		"connection per request":         {"close(read(connect()))", true, 0},
		"pool that is still unused":      {"connect(); connect(); close(read(connect()))", true, 0},
		"pool with one used":             {"connect(); read(connect()); connect()", false, 0},
		"only read the schema":           {"connect().execute('explain select * from t').fetchall()", false, 0},
		"connection of a thread":         {"in_thread(lambda: read(connect()))", false, 0},
		"worker connects per request":    {"fork(); close(read(connect()))", true, 0},
		"worker inherits":                {"read(connect()); fork()", false, 0},
		"worker in a new session":        {"read(connect()); fork(new_session=True)", false, 0},
		"locks lost by a file copy":      {"read(connect()); open(path).close(); open(path + '-shm').close()", false, 0},
		"another tenant":                 {"close(read(connect())); read(connect(name=path + '2'))", false, 0},
		"unreplicated cache":             {"connect(name=path + '3').executescript('pragma journal_mode=wal; create table t(v)')", true, 0},
		"extension":                      {"read(connect(True)); read(connect(True)); close(read(connect()))", true, 2},
		"extension in a worker":          {"fork(); read(connect(True))", true, 1},
		"one without the extension":      {"read(connect(True)); read(connect()); read(connect(True))", false, 0},
		"unused one with extension":      {"connect(True).execute('select 1').fetchall(); read(connect())", false, 0},
		"extension with shared cache":    {"read(connect(True, '?cache=shared'))", false, 0},
		"extension with an open cursor":  {"rows = read(connect(True)).execute('select 1 from sqlite_master, (values (1), (2), (3))')", false, 0},
		"unfetched pragma, then a read":  {"db = connect(True); rows = db.execute('pragma busy_timeout = 5'); read(db)", false, 0},
		"read, then an unfetched select": {"rows = read(connect(True)).execute('select 1')", false, 0},
		"pragma that is fetched late":    {"db = connect(True); rows = db.execute('pragma busy_timeout'); read(db); rows.fetchall()", true, 1},
		"cursor that is closed early":    {"read(connect(True)).execute('select 1').close()", true, 1},
		"extension after a failed write": {"db = read(connect(True))\ntry: db.execute('insert into t values (1)')\nexcept sqlite3.Error: pass", true, 1},
		"extension without its trace":    {"db = connect(True); db.set_trace_callback(len); read(db)", false, 0},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			path, link := filepath.Join(dir, "app.db"), filepath.Join(dir, "link.db")
			testenv.Must(t, os.Symlink(path, link))
			unfence, unfenceTenant := fenced(t, path), func() {}
			if strings.Contains(c.statements, "path + '2'") {
				unfenceTenant = fenced(t, path+"2")
			}
			application := start(t, path, extension, c.statements)
			unfence()
			unfenceTenant()
			recovering, err := FilesOf([]string{link, path + "2"}).Inspect(t.Context(), application.Process.Pid)
			if writes := application.writes(); writes != c.writes || (err == nil) != writes || recovering != c.recovering {
				t.Errorf("writes succeed: %t; Inspect returned %d, %v", writes, recovering, err)
			}
		})
	}
}

func TestInspectIsUnsureAboutProcessesThatItCannotSee(t *testing.T) {
	requireTools(t)
	path := filepath.Join(t.TempDir(), "app.db")
	fenced(t, path)
	inspect := func(t *testing.T, p *python, want string) {
		t.Helper()
		if _, err := FilesOf([]string{path}).Inspect(t.Context(), p.Process.Pid); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	t.Run("client of a container", func(t *testing.T) {
		inspect(t, start(t, path, "", "listener.close()"), "listens on a TCP port")
	})
	t.Run("web server in front of a container", func(t *testing.T) {
		start(t, path, "", "fork(); read(connect())")
		inspect(t, start(t, path, "", ""), "may belong to the application")
		daemons, others := Survivors()
		if f := FilesOf([]string{path}); len(f.Connected(t.Context(), daemons)) > 0 || len(f.Connected(t.Context(), others)) == 0 {
			t.Errorf("connected daemons: %v, other programs: %v", f.Connected(t.Context(), daemons), f.Connected(t.Context(), others))
		}
	})
	t.Run("own PID namespace", func(t *testing.T) {
		if err := exec.Command("unshare", "--pid", "--fork", "--mount-proc", "true").Run(); err != nil {
			testenv.Missing(t, testenv.Root, "create a namespace: %v", err)
		}
		inspect(t, start(t, path, "", "read(connect())", "unshare", "--pid", "--fork", "--mount-proc"), "keeps a connection")
	})
	t.Run("another user", func(t *testing.T) {
		if os.Getuid() != 0 {
			testenv.Missing(t, testenv.Root, "changing the user requires root")
		}
		p, files := start(t, path, "", "read(connect()); fork()"), FilesOf([]string{path})
		result := make(chan error)
		go func() {
			runtime.LockOSThread() // the thread ends with this goroutine, and its user with it
			_ = unix.Setfsuid(65534)
			_, err := files.inspect(t.Context(), p.Process.Pid) // on this thread
			result <- err
		}()
		if err := <-result; !errors.Is(err, os.ErrPermission) {
			t.Errorf("got %v", err)
		}
	})
	t.Run("replaced file", func(t *testing.T) {
		p := start(t, path, "", "read(connect())")
		testenv.Must(t, errors.Join(os.Remove(path), os.Remove(path+"-wal"), os.Remove(path+"-shm")))
		inspect(t, p, "an earlier file")
	})
}
