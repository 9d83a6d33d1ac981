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
		if n := len(u.Recent(time.Now().Add(time.Hour))); n != 2999 {
			t.Errorf("%d old commits are unconfirmed while a quorum lacks them, want 2999", n)
		}
		stored := map[string]walstream.TXID{}
		for i := range 3000 {
			stored[fmt.Sprint(i)] = 5
		}
		u.Lag.Advance(stored, time.Now())
		if recent := u.Recent(time.Now().Add(time.Millisecond)); len(recent) > 0 {
			t.Errorf("%d old commits count as recent", len(recent))
		}
		if u.Recent(time.Now().Add(2 * time.Hour)); len(u.commits) > 0 {
			t.Errorf("%d idle databases are still visited", len(u.commits))
		}
	})
}

func TestNewPrimaryInheritsOldCommitThatAQuorumMayLack(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		kind      walstream.Kind
		committed walstream.TXID
		sole      bool
		want      int
	}{
		"on a quorum":           {walstream.KindPages, 5, false, 0},
		"not on a quorum":       {walstream.KindPages, 4, false, 1},
		"after a restart":       {walstream.KindPages, 0, false, 1},
		"inherited twice":       {walstream.KindEpoch, 4, false, 1},
		"idle before a restart": {walstream.KindEpoch, 0, false, 0},
		"sole voter":            {walstream.KindPages, 0, true, 0},
	} {
		d, term := newTestNode(t).d, &Session{Epoch: 2, Sole: func() bool { return c.sole }}
		d.Progress.SetSynced(1, c.committed)
		NewPrimary(d, term).noteInherited(walstream.Header{Kind: c.kind, Post: dbtest.At(1, 5), Time: time.Now().Add(-time.Hour)})
		if got := term.Unconfirmed.Recent(time.Now()); len(got) != c.want {
			t.Errorf("%s: got %v, want %d commits", name, got, c.want)
		}
	}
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
