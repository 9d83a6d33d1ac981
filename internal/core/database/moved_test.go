package database

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// crashedWithWAL returns a closed former primary that has logged rows 1 to 3. Only its WAL has rows 4 and 5.
func crashedWithWAL(t *testing.T) *testNode {
	s, app := deposed(t)
	s.close()
	app.Insert(4, 5)
	app.Kill()
	return s
}

// moveDisk gives all files of a closed node new inodes, and opens the node.
func (s *testNode) moveDisk() {
	old := filepath.Join(s.t.TempDir(), "old")
	testenv.Must(s.t, os.Rename(s.dir, old))
	dbtest.Run(s.t, "cp", "-a", old, s.dir)
	s.open()
}

func TestCopiedWALIsQuarantined(t *testing.T) {
	t.Parallel()
	s := crashedWithWAL(t)
	s.moveDisk()
	_, err := s.settle(timelineOf(s.at(4)), false)
	testenv.Must(t, err)
	entry, copied := s.quarantineEntry()
	if entry.Uncaptured != 2 || !entry.Exact {
		t.Errorf("quarantined %+v, want exactly 2 uncaptured commits", entry)
	}
	dbtest.WantRows(t, copied, "1 2 3 4 5")
}

func TestCopiedWALIsCapturedIfElected(t *testing.T) {
	t.Parallel()
	for _, sole := range []bool{false, true} {
		s := crashedWithWAL(t)
		s.moveDisk()
		if !sole {
			if repair, err := s.settle(timelineOf(), true); err != nil || repair {
				t.Fatalf("repair %t, %v", repair, err)
			}
		}
		s.leadAs(&Session{Epoch: 2, Sole: func() bool { return sole }, Valid: func() bool { return true }})
		dbtest.WantRows(t, s.path, "1 2 3 4 5")
		if at, warning := s.flush(), s.status().Warning; at.TXID <= 4 || warning != "" {
			t.Errorf("sole %t: the log ends at %s, with the warning %q", sole, at, warning)
		}
	}
}

// The WAL hides every page in which the other database differs. Both must survive.
func TestStrayWALWithUnloggedCommitsIsRenamed(t *testing.T) {
	t.Parallel()
	s, other := crashedWithWAL(t), filepath.Join(t.TempDir(), "other.db")
	dbtest.CreateTable(t, other)
	dbtest.SQLite(t, other, "INSERT INTO t VALUES(9)")
	testenv.Must(t, os.Rename(s.path, s.path+".old"))
	testenv.Must(t, os.Rename(other, s.path))
	s.open()
	_, err := s.settle(timelineOf(s.at(4)), false)
	testenv.Must(t, err)
	_, copied := s.quarantineEntry()
	dbtest.WantRows(t, copied, "9")
	aside, _ := filepath.Glob(s.path + ".replaced-*-wal")
	if len(aside) != 1 {
		t.Fatalf("renamed WALs: %v", aside)
	}
	reunited := strings.TrimSuffix(aside[0], "-wal")
	testenv.Must(t, os.Rename(s.path+".old", reunited))
	dbtest.WantRows(t, reunited, "1 2 3 4 5")
}

func TestWALOfRenamedFileSurvivesFailedQuarantine(t *testing.T) {
	t.Parallel()
	for _, fails := range []bool{false, true} {
		s, app := deposed(t)
		app.Insert(4, 5)
		app.Kill()
		if fails {
			testenv.Must(t, os.WriteFile(filepath.Join(s.dir, "quarantine"), nil, 0o600))
		}
		testenv.Must(t, os.Rename(s.path, s.path+".old"))
		s.d.RemoveStaleWAL() // as a primary does before it steps down
		testenv.Must(t, s.d.Fence(t.Context()))
		aside, _ := filepath.Glob(s.path + ".replaced-*-wal")
		if (len(aside) > 0) != fails {
			t.Fatalf("quarantine fails: %t; retained WALs: %v", fails, aside)
		}
		if fails {
			testenv.Must(t, os.Rename(aside[0], s.path+".old-wal"))
			dbtest.WantRows(t, s.path+".old", "1 2 3 4 5")
		}
	}
}

func TestSoleVoterRetainsTheWALOfARenamedFile(t *testing.T) {
	t.Parallel()
	s, app, _ := soleWithWAL(t)
	testenv.Must(t, os.Rename(s.path, s.path+".old"))
	s.until("the file is closed", func() bool { return s.status().Error != "" && !s.d.IsOpen() })
	app.Insert(4)
	app.Kill()
	aside, _ := filepath.Glob(s.path + ".replaced-*-wal")
	if len(aside) != 1 {
		t.Fatalf("retained WALs: %v", aside)
	}
	reunited := strings.TrimSuffix(aside[0], "-wal")
	testenv.Must(t, os.Rename(s.path+".old", reunited))
	dbtest.WantRows(t, reunited, "1 2 3 4")
}
