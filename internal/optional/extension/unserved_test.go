package extension

import (
	"database/sql"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// mustRecord records a path as a node without --extension does.
func mustRecord(t *testing.T, path string) {
	t.Helper()
	err := writeRecord(path)
	if errors.Is(err, unix.ENOTSUP) {
		t.Skip("the file system has no extended attributes")
	}
	testenv.Must(t, err)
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

func TestRecordCoversOnlyTheFilesThatTheNodeReplicates(t *testing.T) {
	deepest := strings.Repeat("d/", config.MaxNesting)
	for _, tt := range []struct {
		record, file string
		wantFailure  bool
	}{
		{"app.data", "app.data", true},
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
		t.Run(tt.record+" "+tt.file, func(t *testing.T) {
			dir := t.TempDir()
			path := filepath.Join(dir, tt.file)
			testenv.Must(t, os.MkdirAll(filepath.Dir(path), 0o700))
			mustRecord(t, filepath.Join(dir, tt.record))
			db := connect(t, path)
			if failed := commitNamesFlag(t, db, "CREATE TABLE t(x)"); failed != tt.wantFailure {
				t.Errorf("the first commit fails = %t, want %t", failed, tt.wantFailure)
			}
			testenv.Must(t, Release(path))
			if commitNamesFlag(t, db, "INSERT INTO t VALUES(1)") {
				t.Error("a commit fails after the file's release")
			}
		})
	}
}

func TestUnservedCommitFailsUnlessItsLevelIsNo(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "app.db")
	mustRecord(t, path)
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

func TestRecordFollowsTheDirectoryButNotItsCopy(t *testing.T) {
	original, moved, copied := t.TempDir(), filepath.Join(t.TempDir(), "moved"), t.TempDir()
	mustRecord(t, filepath.Join(original, "app.db"))
	value := make([]byte, 32)
	n, err := unix.Getxattr(original, unservedPrefix+"app.db", value)
	testenv.Must(t, err)
	testenv.Must(t, unix.Setxattr(copied, unservedPrefix+"app.db", value[:n], 0))
	testenv.Must(t, os.Rename(original, moved)) // like another mount point

	if !commitNamesFlag(t, connect(t, filepath.Join(moved, "app.db")), "CREATE TABLE t(x)") {
		t.Error("a commit succeeds under another path of the same directory")
	}
	if commitNamesFlag(t, connect(t, filepath.Join(copied, "app.db")), "CREATE TABLE t(x)") {
		t.Error("a commit fails in a copy of the directory")
	}
}
