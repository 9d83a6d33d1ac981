package unreplicated

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// writeDatabases creates files that look like SQLite databases.
func writeDatabases(t *testing.T, root string, modified time.Time, names ...string) {
	for _, name := range names {
		testenv.Must(t, os.MkdirAll(filepath.Dir(root+name), 0o700))
		testenv.Must(t, os.WriteFile(root+name, []byte("SQLite format 3\x00"+strings.Repeat("\x00", 4080)), 0o600))
		testenv.Must(t, os.Chtimes(root+name, modified, modified))
	}
}

// startProgram starts a process in dir that has no files open.
func startProgram(t *testing.T, dir string, started time.Time) []Program {
	cmd := exec.CommandContext(t.Context(), "sleep", "600")
	cmd.Dir, cmd.SysProcAttr = dir, &syscall.SysProcAttr{Setpgid: true}
	testenv.Must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	return []Program{{cmd.Process.Pid, started}}
}

func TestFindsFilesThatWereWrittenAndClosed(t *testing.T) {
	root, started := t.TempDir(), time.Now().Add(-time.Minute)
	want := []string{"/db/typo.db", "/elsewhere/queue.db", "/shared/storage/production.sqlite3", "/v2/db.sqlite3"}
	writeDatabases(t, root, time.Now(), want...)
	writeDatabases(t, root, time.Now(), "/db/app.db", "/db/app.db.replaced-1", "/db/other-site/site.db", "/v2/node_modules/x/x.db",
		"/v2/data/own.db", "/v2/tenants/new.db", "/v1/db.sqlite3")
	writeDatabases(t, root, started.Add(-time.Second), "/v2/shipped.db")
	testenv.Must(t, os.WriteFile(root+"/v2/server.log", make([]byte, 4096), 0o600))
	testenv.Must(t, syscall.Mkfifo(root+"/v2/pipe", 0o600))
	for link, target := range map[string]string{"/current": "v2", "/v2/storage": "../shared/storage", "/v2/app.db": "../db/app.db",
		"/v2/cycle": ".", "/v2/loop": "loop", "/v2/root": "/"} {
		testenv.Must(t, os.Symlink(target, root+link))
	}
	app := Application{Programs: startProgram(t, root+"/elsewhere", started), Databases: []string{root + "/db/app.db"},
		Dir: root + "/current", DBDir: root + "/v2/tenants", DataDir: root + "/v2/data"}
	got := app.Find(t.Context())
	for i := range got {
		got[i] = strings.TrimPrefix(got[i], root)
	}
	if !slices.Equal(got, want) {
		t.Errorf("Find() = %q, want %q", got, want)
	}
	app.Programs = nil
	if got := app.Find(t.Context()); len(got) > 0 {
		t.Errorf("on a standby, Find() = %q, want nothing", got)
	}
}

func TestLimitedSearchFindsTheShallowFiles(t *testing.T) {
	root := t.TempDir()
	writeDatabases(t, root, time.Now(), "/a/a/deep.db", "/z/shallow.db")
	s := search{Application: Application{Programs: []Program{{}}, Dir: root}}
	s.findWritten(t.Context(), 4)
	if want := []string{root + "/z/shallow.db"}; !slices.Equal(s.found, want) {
		t.Errorf("found %q, want %q", s.found, want)
	}
}

func TestSearchKeepsTheCallersLocks(t *testing.T) {
	root := t.TempDir()
	writeDatabases(t, root, time.Now(), "/own.db")
	f, err := os.OpenFile(root+"/own.db", os.O_RDWR, 0)
	testenv.Must(t, err)
	defer f.Close()
	lock := unix.Flock_t{Type: unix.F_WRLCK}
	testenv.Must(t, unix.FcntlFlock(f.Fd(), unix.F_SETLK, &lock))
	if got := (Application{Programs: startProgram(t, root, time.Time{})}).Find(t.Context()); len(got) != 1 {
		t.Fatalf("Find() = %q, want the locked file", got)
	}
	testenv.Must(t, unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, &lock)) // unlike F_GETLK, it sees this process's lock
	if lock.Type != unix.F_WRLCK {
		t.Error("the search has released the lock")
	}
}

func TestWarningNamesAtMostTenFiles(t *testing.T) {
	var paths []string
	for i := range 12 {
		paths = append(paths, fmt.Sprint("/", i))
	}
	for count, want := range map[int]string{1: "file /0, which", 10: "/8, /9, which", 12: "/9 and 2 more, which"} {
		if got := Warning(paths[:count]); !strings.Contains(got, want) {
			t.Errorf("Warning() = %q, want it to contain %q", got, want)
		}
	}
	if got := Warning(nil); got != "" {
		t.Errorf("Warning(nil) = %q", got)
	}
}
