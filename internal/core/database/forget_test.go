package database

import (
	"context"
	"os"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// holdOpen keeps the database file open, like a pooled connection of the node's SQL worker. It closes the file
// when the node asks the worker to do so. The returned function reports whether the file is still open.
func (s *testNode) holdOpen() (isOpen func() bool) {
	f, err := os.Open(s.path)
	testenv.Must(s.t, err)
	s.t.Cleanup(func() { f.Close() })
	s.d.ForgetSQL = func(_ context.Context, path string) error {
		if path != s.path {
			return nil
		}
		return f.Close()
	}
	return func() bool {
		_, err := f.Stat()
		return err == nil
	}
}

// lsnode can rename an unrelated database that occupies a replica's path. If an application still has the
// renamed file open, the file stays read-only, so that the application cannot write to it unnoticed.
//
// TestReplaceClosesPooledConnections checks that the renamed file is writable if only lsnode's own connections
// had it open.
func TestReplaceClosesPooledConnections(t *testing.T) {
	t.Parallel()
	s := newTestNode(t)
	dbtest.SQLite(t, s.path, "PRAGMA journal_mode=wal; CREATE TABLE t(a)")
	s.holdOpen()
	if err := s.d.Unadopted.ReplaceForeign(t.Context()); err != nil || len(s.aside()) != 1 {
		t.Fatalf("replaced with %v, renamed %v", err, s.aside())
	}
	dbtest.SQLite(t, s.aside()[0], "INSERT INTO t VALUES(1)")
}

func TestCloseClosesPooledConnections(t *testing.T) {
	t.Parallel()
	s := newTestNode(t)
	dbtest.SQLite(t, s.path, "PRAGMA journal_mode=wal; CREATE TABLE t(a)")
	s.lead(1)()
	isOpen := s.holdOpen()
	testenv.Must(t, s.d.Close(t.Context()))
	if isOpen() {
		t.Error("the SQL worker still has the file open")
	}
}
