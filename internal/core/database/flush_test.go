package database

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// TestFlushOfAReplacedFile checks that Flush, which waits until all commits are logged, fails after the
// primary's database file is deleted and re-created. Commits to the new file are not replicated. Flush must
// keep failing while the node attempts a switchover.
func TestFlushOfAReplacedFile(t *testing.T) {
	t.Parallel()
	s := newTestNode(t)
	dbtest.CreateTable(t, s.path)
	asked := make(chan struct{}, 1)
	cancel, ended := s.begin(&Session{
		Epoch: 1, Valid: func() bool { return true }, Sole: func() bool { return false }, HandOverWithin: dbtest.Soon,
		HandOver: func(context.Context) error {
			select {
			case asked <- struct{}{}:
			default:
			}
			return errors.New("nobody is there")
		},
	})
	s.reach(1)
	s.until("capture", func() bool { return s.status().State == api.StatePrimary })
	if _, err := s.d.Flush(t.Context()); err != nil {
		t.Error(err)
	}
	removeAll(t, s.path)
	dbtest.CreateTable(t, s.path)
	dbtest.SQLite(t, s.path, "INSERT INTO t VALUES(1)")
	for _, when := range []string{"at once", "while another node is asked"} {
		if pos, err := s.d.Flush(t.Context()); !errors.Is(err, api.ErrNotServed) {
			t.Errorf("%s: a commit that nobody has captured was flushed to %s, %v", when, pos, err)
		}
		if when == "at once" {
			<-asked
		}
	}
	cancel()
	testenv.Must(t, ended())
}

// TestBackupUnderAnApplicationWithoutItsWAL checks that a primary stops replicating once an operator copies a
// backup over its database file. Later commits could mix pages of two databases.
//
// The test first deletes the WAL, which makes the primary attempt a switchover. The backup is copied during
// that attempt. The primary must then step down without passing on any more commits.
func TestBackupUnderAnApplicationWithoutItsWAL(t *testing.T) {
	t.Parallel()
	s := newTestNode(t)
	dbtest.CreateTable(t, s.path)
	dbtest.Run(t, "cp", s.path, s.path+".backup")
	dbtest.SQLite(t, s.path, "INSERT INTO t VALUES(1); PRAGMA wal_checkpoint(TRUNCATE)")
	asked, restored := make(chan struct{}, 1), make(chan struct{})
	cancel, ended := s.begin(&Session{
		Epoch: 1, Valid: func() bool { return true }, Sole: func() bool { return false }, HandOverWithin: time.Hour,
		HandOver: func(ctx context.Context) error {
			select {
			case asked <- struct{}{}:
			default:
			}
			<-restored
			return new(Phase).Drain(ctx, []*Database{s.d})
		},
	})
	defer cancel()
	defer time.AfterFunc(dbtest.Soon, cancel).Stop()
	s.until("capture", func() bool { return s.status().State == api.StatePrimary })
	app := dbtest.NewApplication(t, s.path)
	app.Run("CREATE TABLE other(a);")
	last := s.reach(2)
	dbtest.Run(t, "rm", s.path+"-wal", s.path+"-shm")
	<-asked
	dbtest.Run(t, "cp", s.path+".backup", s.path)
	app.Insert(2)
	close(restored)
	if err := ended(); !errors.Is(err, dbfile.ErrDisplaced) || s.d.TXLog.Last("app") != last {
		t.Errorf("the term has ended with %v, and its log at %s, not %s", err, s.d.TXLog.Last("app"), last)
	}
}
