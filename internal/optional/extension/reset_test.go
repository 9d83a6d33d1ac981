package extension

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mattn/go-sqlite3"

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

// TestResetCommitsAsWithoutTheExtension runs testdata/reset.c under the address and undefined-behavior sanitizers.
func TestResetCommitsAsWithoutTheExtension(t *testing.T) {
	t.Parallel()
	program, extension := buildSanitized(t, "reset", memorySanitizers)
	dir := t.TempDir()
	path := func(name string) string { return filepath.Join(dir, name) }
	startServer(t, &scriptedNode{}, path("confirming"))
	startServer(t, &rejectingNode{}, path("rejecting"))
	t.Log(runProgram(t, program, extension, path("plain"), path("confirming"), path("rejecting")))
}
