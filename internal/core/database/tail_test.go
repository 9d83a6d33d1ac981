package database

import (
	"sync/atomic"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// TestLastCommitsOfATermAreLogged checks a primary that steps down after its lease has expired. There are two
// cases:
//   - Normally it must add its last commits to the transaction log, so that the next election counts them.
//   - If it has already reported its log position to a candidate, it must not add them, because the election
//     relies on that report.
func TestLastCommitsOfATermAreLogged(t *testing.T) {
	t.Parallel()
	for _, promised := range []bool{false, true} {
		s := newTestNode(t)
		dbtest.CreateTable(t, s.path)
		var over atomic.Bool
		stop := s.leadAs(&Session{Epoch: 1, Valid: func() bool { return !over.Load() }, Sole: func() bool { return false }})
		app := dbtest.NewApplication(t, s.path)
		app.Insert(1)
		s.reach(2)
		over.Store(true)
		app.Insert(2)
		if promised {
			s.d.Gate.Promise(2)
		}
		stop()
		if last := s.d.TXLog.Last("app"); last.TXID == 3 == promised {
			t.Errorf("a later epoch is promised: %v, and the log ends at %s", promised, last)
		}
		if mark, err := s.d.Replica().Mark(); err != nil || (mark == sqlitefile.MarkFenced) == promised {
			t.Errorf("a later epoch is promised: %v, and the mark is %d, %v", promised, mark, err)
		}
		app.Kill()
	}
}
