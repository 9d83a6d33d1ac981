package database

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/walstream"
)

func TestUnconfirmedForgetsConfirmedAndOldCommits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		term := &Session{Epoch: 1}
		u := &term.Unconfirmed
		var last *Primary
		for i := range 3000 {
			last = &Primary{Session: term, Database: &Database{Database: &dbfile.Database{Name: fmt.Sprint(i)}}}
			last.noteCommit(dbtest.At(1, 5), 0)
		}
		u.Confirm("0", dbtest.At(1, 4))
		u.Confirm("1", dbtest.At(1, 5))
		time.Sleep(RetryWindow - time.Millisecond)
		last.noteCommit(dbtest.At(1, 5), 0) // as after a failed append
		if n := len(u.Recent(time.Now())); n != 2999 {
			t.Errorf("%d unconfirmed commits, want 2999", n)
		}
		if recent := u.Recent(time.Now().Add(time.Millisecond)); len(recent) > 0 {
			t.Errorf("%d old commits count as recent", len(recent))
		}
		if u.Recent(time.Now().Add(time.Second)); len(u.commits) > 0 {
			t.Errorf("%d idle databases are still visited", len(u.commits))
		}
	})
}

// A new primary counts an application's last commit as unconfirmed, unless the database was idle.
func TestNewPrimaryInheritsUnconfirmedCommit(t *testing.T) {
	t.Parallel()
	s := newTestNode(t)
	dbtest.CreateTable(t, s.path)
	began := time.Now()
	for i, tt := range []struct {
		name       string
		switchover bool
		want       int
	}{{"adopted", true, 1}, {"inherited", true, 1}, {"idle for a term", false, 0}} {
		term := &Session{Epoch: walstream.Epoch(i + 1), AfterSwitchover: tt.switchover,
			Valid: func() bool { return true }, Sole: func() bool { return false }}
		stop := s.leadAs(term)
		s.until("this term's capture", s.d.Capture.Running)
		got := term.Unconfirmed.Recent(time.Now())
		if time.Since(began) < RetryWindow && (len(got) != tt.want || tt.want > 0 && got[0].Position != s.d.TXLog.Last("app")) {
			t.Errorf("%s: got %v, want %d commits", tt.name, got, tt.want)
		}
		if i == 0 {
			next := s.d.TXLog.Last("app").TXID + 1
			dbtest.SQLite(t, s.path, "INSERT INTO t VALUES(1)")
			s.reach(next)
		}
		stop()
	}
}
