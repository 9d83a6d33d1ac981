package database

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pull"
)

// eachJournalMode runs test once for WAL mode and once for rollback journal mode. It passes the SQL that
// sets the mode and creates table t with row 1.
func eachJournalMode(t *testing.T, test func(t *testing.T, create string)) {
	for _, mode := range []string{"wal", "delete"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			test(t, "PRAGMA journal_mode="+mode+"; CREATE TABLE t(a); INSERT INTO t VALUES(1)")
		})
	}
}

func (s *testNode) aside() []string {
	s.t.Helper()
	files, err := filepath.Glob(s.path + ".replaced-*[0-9]")
	testenv.Must(s.t, err)
	return files
}

// TestReplacedFileRejectsLateWriter checks the --replace flag, which renames an unrelated database to make room
// for a replica. If an application has that database open, the renamed file must be read-only. Otherwise the
// application would write to it unnoticed.
func TestReplacedFileRejectsLateWriter(t *testing.T) {
	t.Parallel()
	eachJournalMode(t, func(t *testing.T, create string) {
		s := newTestNode(t)
		s.d.Replace = true
		dbtest.SQLite(t, s.path, create)
		opened, err := os.Open(s.path)
		testenv.Must(t, err)
		defer opened.Close()
		if _, err := s.settle(timelineOf(), false); !errors.Is(err, dbfile.ErrAbsent) || len(s.aside()) != 1 {
			t.Fatalf("settled with %v, renamed %v", err, s.aside())
		}
		if output := dbtest.TrySQLite(s.aside()[0], "INSERT INTO t VALUES(2)"); !strings.Contains(output, "readonly") {
			t.Errorf("a write to the renamed file: %q", output)
		}
		dbtest.WantRows(t, s.aside()[0], "1")
	})
}

// TestFreezeInitial checks that FreezeInitial locks a database against writers without modifying it. It must
// also return the same database checksum that replication later computes.
func TestFreezeInitial(t *testing.T) {
	t.Parallel()
	eachJournalMode(t, func(t *testing.T, create string) {
		s := newTestNode(t)
		dbtest.SQLite(t, s.path, create)
		before, err := os.Stat(s.path)
		testenv.Must(t, err)
		file, err := s.d.Unadopted.FreezeInitial(t.Context())
		testenv.Must(t, err)
		if output := dbtest.Run(t, "sh", "-c", `sqlite3 "$0" 'INSERT INTO t VALUES(2)' 2>&1 || true`, s.path); !strings.Contains(output, "locked") {
			t.Errorf("a write to the frozen file: %q", output)
		}
		dbtest.WantRows(t, s.path, "1")
		after, err := os.Stat(s.path)
		testenv.Must(t, err)
		if file.Size != before.Size() || !file.Modified.Equal(before.ModTime()) || !after.ModTime().Equal(before.ModTime()) {
			t.Errorf("described as %+v; it had %d bytes at %v", file, before.Size(), before.ModTime())
		}
		s.lead(1)()
		if got := s.d.TXLog.Last("app").Checksum; uint64(got) != file.Checksum {
			t.Errorf("adopted with checksum %s, compared with %x", got, file.Checksum)
		}
	})
}

// When a database is first replicated, the primary compares the hosts' existing files and chooses one. A
// follower must then handle its own file as follows:
//   - If it equals the chosen file, reuse it.
//   - If it was compared and not chosen, rename it.
//   - If it differs and was never compared, or was modified since, report an error.
func TestFollowerWithInitialFile(t *testing.T) {
	t.Parallel()
	eachJournalMode(t, func(t *testing.T, create string) {
		original, primary := filepath.Join(t.TempDir(), "app.db"), newTestNode(t)
		dbtest.SQLite(t, original, create)
		dbtest.Run(t, "cp", original, primary.path)
		defer primary.lead(1)()
		dbtest.SQLite(t, primary.path, "INSERT INTO t VALUES(2)")
		goal := primary.reach(2)
		stood := func(_ context.Context, db string, sum walstream.Checksum) (walstream.Position, error) {
			return primary.d.TXLog.FindChecksum(db, sum)
		}
		for _, tt := range []struct {
			name                      string
			differs, compared, edited bool
			state                     api.State
			aside                     int
		}{
			{name: "equal", compared: true, state: api.StateStreaming},
			{name: "equal, joins later", state: api.StateStreaming},
			{name: "not chosen", differs: true, compared: true, state: api.StateStreaming, aside: 1},
			{name: "never compared", differs: true, state: api.StateRefused},
			{name: "changed since", compared: true, edited: true, state: api.StateRefused},
		} {
			s := newTestNode(t)
			dbtest.Run(t, "cp", original, s.path)
			if tt.differs {
				dbtest.SQLite(t, s.path, "INSERT INTO t VALUES(8)")
			}
			if tt.compared {
				_, err := s.d.Unadopted.FreezeInitial(t.Context())
				testenv.Must(t, errors.Join(err, s.d.Unadopted.Thaw()))
				s.restart()
			}
			if tt.edited {
				dbtest.SQLite(t, s.path, "INSERT INTO t VALUES(9)")
			}
			ctx, stop := context.WithCancel(t.Context())
			done := make(chan struct{})
			f := NewFollower(s.d, &Upstream{Epoch: 1, Timeline: timelineOf(), Primary: "n1", LookupChecksum: stood,
				Dial: func(string) pull.Dialer { return primary.dial() }, Sources: func() []string { return []string{"n1"} }})
			go func() { defer close(done); f.Run(ctx) }()
			s.until(tt.name, func() bool { return s.status().State == tt.state })
			stop()
			<-done
			if len(s.aside()) != tt.aside || s.status().Quarantined != 0 {
				t.Errorf("%s: renamed %v, status %+v", tt.name, s.aside(), s.status())
			}
			if tt.state == api.StateStreaming {
				s.awaitVisible(goal)
				dbtest.WantRows(t, s.path, "1 2")
			}
		}
	})
}
