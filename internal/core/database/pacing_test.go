package database

import (
	"sync/atomic"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
)

func TestOnlyTheFirstScanIsPaced(t *testing.T) {
	s := newTestNode(t)
	var paced atomic.Bool
	allowed := func() bool { paced.Store(true); return false }
	dbtest.CreateTable(t, s.path)
	s.d.Pacing.Allowed = allowed
	s.lead(1)()
	if !paced.Swap(false) {
		t.Error("the first scan is not paced")
	}
	s.close()
	dbtest.SQLite(t, s.path, "INSERT INTO t VALUES(1)") // the last connection removes the WAL
	s.open()
	s.d.Pacing.Allowed = allowed
	s.lead(2)
	s.reach(2)
	if paced.Load() {
		t.Error("the scan after a restart is paced")
	}
}
