package extension

import (
	"database/sql"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// mustMark marks paths as a node without --extension does.
func mustMark(t *testing.T, paths ...string) *Unserved {
	t.Helper()
	u := NewUnserved(nil)
	t.Cleanup(u.Remove)
	if errs := u.mark(paths); len(errs) > 0 {
		t.Fatal(errs)
	}
	return u
}

// commitNamesFlag commits, and reports whether that fails for lack of --extension. Any other failure ends the test.
func commitNamesFlag(t *testing.T, db *sql.Conn, statement string) bool {
	t.Helper()
	_, err := db.ExecContext(t.Context(), statement)
	if err == nil {
		return false
	}
	var reason string
	testenv.Must(t, db.QueryRowContext(t.Context(), "SELECT coalesce(lsnode_error(), '')").Scan(&reason))
	if !strings.Contains(reason, "--extension") {
		t.Fatalf("%s: %v, with the reason %q; want success or the flag's name", statement, err, reason)
	}
	return true
}

func TestMarkCoversOnlyTheFilesThatTheNodeReplicates(t *testing.T) {
	deepest := strings.Repeat("d/", config.MaxNesting)
	for _, tt := range []struct {
		mark, file  string
		wantFailure bool
	}{
		{"app.data", "app.data", true},
		{"café.db", "café.db", true},
		{"app.db", "cache.db", false},
		{tenants, "acme.db", true},
		{tenants, "acme.sqlite", true},
		{tenants, "acme.sqlite3", true},
		{tenants, "acme.cache", false},
		{tenants, ".hidden.db", false},
		{tenants, "acme/app.db", false},
		{nestedTenants, "acme.db", true},
		{nestedTenants, deepest + "app.db", true},
		{nestedTenants, deepest + "d/app.db", false},
		{nestedTenants, ".hidden/app.db", false},
	} {
		t.Run(tt.mark+" "+tt.file, func(t *testing.T) {
			dir := t.TempDir()
			path := filepath.Join(dir, tt.file)
			testenv.Must(t, os.MkdirAll(filepath.Dir(path), 0o700))
			u := mustMark(t, filepath.Join(dir, tt.mark))
			u.record(nil) // as without extended attributes
			db := connect(t, path)
			if failed := commitNamesFlag(t, db, "CREATE TABLE t(x)"); failed != tt.wantFailure {
				t.Errorf("the first commit fails = %t, want %t", failed, tt.wantFailure)
			}
			u.Remove()
			if commitNamesFlag(t, db, "INSERT INTO t VALUES(1)") {
				t.Error("a commit fails after the node has stopped")
			}
		})
	}
}

func TestUnservedCommitFailsUnlessItsLevelIsNo(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "app.db")
	mustMark(t, path)
	db := connect(t, path)
	run(t, db, "SELECT lsnode_commit_waits('no')", "CREATE TABLE t(x)", "SELECT lsnode_exec('INSERT INTO t VALUES(1)')")
	for _, level := range []string{"majority", "archive"} {
		run(t, db, "SELECT lsnode_commit_waits('"+level+"')")
		if !commitNamesFlag(t, db, "INSERT INTO t VALUES(2)") {
			t.Errorf("a commit at the level %s succeeds", level)
		}
	}
	run(t, db, "BEGIN", "SELECT lsnode_transaction_waits('no')", "INSERT INTO t VALUES(3)", "COMMIT")
	for _, call := range []string{"lsnode_sync()", "lsnode_wait('x')", "lsnode_exec('INSERT INTO t VALUES(4)')"} {
		if _, err := db.ExecContext(t.Context(), "SELECT "+call); err == nil || !strings.Contains(err.Error(), "--extension") {
			t.Errorf("%s = %v, want an error that names the flag", call, err)
		}
	}

	other := connect(t, filepath.Join(dir, "unreplicated.db"))
	run(t, other, "ATTACH '"+path+"' AS app")
	if !commitNamesFlag(t, other, "INSERT INTO app.t VALUES(5)") {
		t.Error("a commit to an attached database succeeds")
	}

	startServer(t, &scriptedNode{}, path)
	if commitNamesFlag(t, other, "INSERT INTO app.t VALUES(6)") {
		t.Error("an open connection still fails after the node has opened the socket")
	}
}

func TestMarkFollowsTheDirectoryAndThenItsReplacement(t *testing.T) {
	original, moved := filepath.Join(t.TempDir(), "dir"), filepath.Join(t.TempDir(), "moved")
	paths := []string{filepath.Join(original, "app.db")}
	u := mustMark(t, paths...) // before the directory exists
	testenv.Must(t, os.Mkdir(original, 0o700))
	u.mark(paths)
	u.record(nil)                               // as without extended attributes
	testenv.Must(t, os.Rename(original, moved)) // like another mount point
	testenv.Must(t, os.Mkdir(original, 0o700))
	former, replacement := connect(t, filepath.Join(moved, "app.db")), connect(t, paths[0])
	if !commitNamesFlag(t, former, "CREATE TABLE t(x)") {
		t.Error("a commit succeeds under another path of the same directory")
	}
	u.mark(paths)
	u.record(nil)
	if !commitNamesFlag(t, replacement, "CREATE TABLE t(x)") {
		t.Error("a commit succeeds in the directory that has taken the path")
	}
	if commitNamesFlag(t, former, "INSERT INTO t VALUES(1)") {
		t.Error("a commit fails in the former directory")
	}
}

func TestMarkOutlastsAKilledNodeUntilTheFileIsReleased(t *testing.T) {
	for _, mark := range []string{"app.db", tenants, nestedTenants} {
		dir, copied := t.TempDir(), t.TempDir()
		path := filepath.Join(dir, "app.db")
		mustMark(t, filepath.Join(dir, mark)).locks[dir].close()
		value := make([]byte, 32)
		n, err := unix.Getxattr(dir, recordPrefix+mark, value)
		if errors.Is(err, unix.ENOTSUP) {
			t.Skip("the file system has no extended attributes")
		}
		db := connect(t, path)
		if !commitNamesFlag(t, db, "CREATE TABLE t(x)") {
			t.Fatalf("%s: a commit succeeds after the node's death", mark)
		}
		testenv.Must(t, unix.Setxattr(copied, recordPrefix+mark, value[:n], 0))
		if commitNamesFlag(t, connect(t, filepath.Join(copied, "app.db")), "CREATE TABLE t(x)") {
			t.Errorf("%s: a commit fails in a copy of the directory", mark)
		}
		testenv.Must(t, Release(path))
		if commitNamesFlag(t, db, "INSERT INTO t VALUES(1)") {
			t.Errorf("%s: a commit fails after the file's release", mark)
		}
	}
}

func TestThousandsOfMarksShareADirectoryAndEndSeparately(t *testing.T) {
	dir := t.TempDir()
	var paths []string
	for i := range 3000 {
		paths = append(paths, filepath.Join(dir, fmt.Sprint(i, ".db")))
	}
	u := mustMark(t, paths...)
	u.mark(paths[1:])
	for path, want := range map[string]bool{paths[0]: false, paths[1]: true, paths[2999]: true, filepath.Join(dir, "cache.db"): false} {
		if failed := commitNamesFlag(t, connect(t, path), "CREATE TABLE t(x)"); failed != want {
			t.Errorf("a commit to %s fails = %t, want %t", path, failed, want)
		}
	}
}

func TestAnotherProgramsLockOnTheDirectoryIsNoMark(t *testing.T) {
	dir, err := os.Open(t.TempDir())
	testenv.Must(t, err)
	defer dir.Close()
	testenv.Must(t, unix.FcntlFlock(dir.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK}))
	if commitNamesFlag(t, connect(t, filepath.Join(dir.Name(), "app.db")), "CREATE TABLE t(x)") {
		t.Error("a commit fails")
	}
}
