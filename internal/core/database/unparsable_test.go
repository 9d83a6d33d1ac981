package database

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// The WAL must survive the failed attempt to parse the schema, because only the WAL shows that the file is intact.
func TestUncapturedUnknownSyntaxIsQuarantined(t *testing.T) {
	t.Parallel()
	s, app := deposed(t)
	s.close()
	dbtest.WantOutput(t, app.Run(dbtest.AddUnknownSyntax), "")
	app.Kill()
	s.open()
	_, err := s.settle(timelineOf(s.at(4)), false)
	testenv.Must(t, err)
	if entry, _ := s.quarantineEntry(); entry.Uncaptured != 1 || !entry.Exact {
		t.Errorf("quarantined %+v, want exactly one uncaptured commit", entry)
	}
}

func TestFileWithDamagedSchemaTextIsRenamed(t *testing.T) {
	t.Parallel()
	for name, uncaptured := range map[string]bool{"without a WAL": false, "below an uncaptured commit": true} {
		t.Run(name, func(t *testing.T) {
			s, app := deposed(t)
			s.close()
			if uncaptured {
				app.Insert(4)
				app.Kill()
			} else {
				app.Quit()
			}
			content, err := os.ReadFile(s.path)
			testenv.Must(t, err)
			testenv.Must(t, os.WriteFile(s.path, bytes.Replace(content, []byte("TABLE"), []byte("TABLF"), 1), 0o600))
			s.open()
			if _, err := s.settle(timelineOf(s.at(4)), false); !errors.Is(err, dbfile.ErrAbsent) {
				t.Errorf("Settle() = %v, want %v", err, dbfile.ErrAbsent)
			}
			if renamed, _ := filepath.Glob(s.path + ".replaced-*"); len(renamed) == 0 {
				t.Error("the file was not renamed")
			}
		})
	}
}

func TestUnparsableSchemaWithoutLogCountsAsDamage(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"wal", "delete"} {
		t.Run(mode, func(t *testing.T) {
			s := newTestNode(t)
			dbtest.SQLite(t, s.path, "PRAGMA journal_mode="+mode+"; "+dbtest.AddUnknownSyntax)
			if err := s.d.Open(t.Context(), true); sqlitedb.Refused(err) != sqlitedb.Malformed {
				t.Errorf("Open() = %v, want %q", err, sqlitedb.Malformed)
			}
		})
	}
}
