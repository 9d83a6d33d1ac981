package dbfile

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestRoutineWorkWaitsOnlyWhileManyDatabasesChangeEpoch(t *testing.T) {
	for name, c := range map[string]struct {
		databases                   int64
		elapsed                     time.Duration
		backlog                     bool
		wantChanging, wantPostponed bool
	}{
		"few databases":      {databases: manyDatabases, backlog: true},
		"during the change":  {databases: 1000, wantChanging: true, wantPostponed: true},
		"afterwards":         {databases: 1000, elapsed: epochChangeGap},
		"backlog afterwards": {databases: 1000, elapsed: epochChangeGap, backlog: true, wantPostponed: true},
		"backlog much later": {databases: 1000, elapsed: epochAftermath, backlog: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &Shared{Backlogged: func() bool { return c.backlog }}
			s.openCount.Store(c.databases)
			s.NoteNewEpoch()
			time.Sleep(c.elapsed)
			if got := s.ChangingEpoch(); got != c.wantChanging {
				t.Errorf("%s: ChangingEpoch() = %t, want %t", name, got, c.wantChanging)
			}
			if got := s.PostponesCheckpoints(); got != c.wantPostponed {
				t.Errorf("%s: PostponesCheckpoints() = %t, want %t", name, got, c.wantPostponed)
			}
		})
	}
}
