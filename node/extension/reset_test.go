package extension

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mattn/go-sqlite3"

	"github.com/lsnode/lsnode/node/extension/native"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// QueryRow reads one row, and then resets or finalizes the statement.
func TestWriteEndedAtItsFirstRowWaits(t *testing.T) {
	node := &scriptedNode{}
	db, _, _ := attached(t, node)
	for _, table := range []string{"a", "second.b"} {
		insert := func() error {
			return db.QueryRowContext(t.Context(), "INSERT INTO "+table+" VALUES(1), (2) RETURNING x").Scan(new(int))
		}
		var waited atomic.Bool
		node.onNextConfirm(func() error { waited.Store(true); return nil })
		testenv.Must(t, insert())
		if !waited.Load() {
			t.Errorf("the write to %s did not wait", table)
		}

		node.onNextConfirm(func() error { return errNoMajority })
		err := insert()
		if e, _ := errors.AsType[sqlite3.Error](err); e.Code != sqlite3.ErrWarning || !strings.Contains(e.Error(), errNoMajority.Error()) {
			t.Errorf("an unconfirmed write to %s returned %v, want code 28 and the reason", table, err)
		}
		var rows int
		var reason string
		testenv.Must(t, db.QueryRowContext(t.Context(), "SELECT count(*), lsnode_error() FROM "+table).Scan(&rows, &reason))
		if rows != 4 {
			t.Errorf("%s has %d rows, want the 4 of both writes", table, rows)
		}
		node.lapse()
		mustFail(t, db, "the node lapsed after the unconfirmed write", "SELECT lsnode_sync()")
		testenv.Must(t, insert())
	}
}

// rejectingNode confirms no commit.
type rejectingNode struct{ scriptedNode }

func (*rejectingNode) Confirm(context.Context, string, int64) (string, error) {
	return "", errNoMajority
}

// TestResetCommitsAsWithoutTheExtension runs testdata/reset.c under the address and undefined-behavior sanitizers. It uses the
// system's libsqlite3.so.0. To test another SQLite, set LD_LIBRARY_PATH to its directory.
func TestResetCommitsAsWithoutTheExtension(t *testing.T) {
	testenv.Extended(t, "compiles other programs")
	testenv.Tool(t, "cc")
	t.Parallel()
	dir := t.TempDir()
	path := func(name string) string { return filepath.Join(dir, name) }
	module, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "github.com/mattn/go-sqlite3").Output()
	testenv.Must(t, err)
	flags := []string{"-O0", "-g", "-fsanitize=address,undefined", "-fno-sanitize-recover=all"}
	compile := append(flags, "-I", strings.TrimSpace(string(module)), "-o", path("reset"), "testdata/reset.c", "-l:libsqlite3.so.0")
	if output, err := exec.Command("cc", compile...).CombinedOutput(); err != nil {
		testenv.Missing(t, testenv.Tools, "needs the sanitizers and a shared SQLite library: %v: %s", err, output)
	}
	built, err := native.Compile(t.Context(), flags...)
	testenv.Must(t, err)
	testenv.Must(t, os.WriteFile(path("lsnode.so"), built, 0o755))
	startServer(t, &scriptedNode{}, path("confirming"))
	startServer(t, &rejectingNode{}, path("rejecting"))

	output, err := exec.Command(path("reset"), path("lsnode.so"), path("plain"), path("confirming"), path("rejecting")).CombinedOutput()
	t.Logf("%s", output)
	testenv.Must(t, err)
}
