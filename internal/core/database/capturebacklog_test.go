package database

import (
	"sync"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
)

func TestHangingCaptureIsABacklog(t *testing.T) {
	s := newTestNode(t)
	dbtest.CreateTable(t, s.path)
	var hang sync.Mutex
	s.leadWhile(1, func() bool { // capture checks the lease before it ships
		hang.Lock()
		defer hang.Unlock()
		return true
	})
	current := func() bool { _, behind := s.d.CaptureBacklog(); return !behind }
	s.until("an idle database has no backlog", current)

	hang.Lock()
	resume := sync.OnceFunc(hang.Unlock)
	defer resume()
	dbtest.SQLite(t, s.path, "PRAGMA busy_timeout=10000; INSERT INTO t VALUES(1)")
	if b, behind := s.d.CaptureBacklog(); !behind || b.DiskWork == 0 {
		t.Errorf("behind: %v, with %+v", behind, b)
	}
	unlock := sync.OnceFunc(s.d.LockContent())
	defer unlock()
	s.until("a backlog while the database is locked", func() bool { return !current() })
	unlock()
	resume()
	s.until("the backlog ends", current)
}
