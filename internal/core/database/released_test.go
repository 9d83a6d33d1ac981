package database

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Earlier versions wrote a file named "doubt" when a database could differ from its log. Open stores that
// information in the database's current state file and removes the "doubt" file. Open fails if it does not
// recognize the "doubt" file's content.
func TestDoubtOfEarlierVersions(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{"reigned\n": "open", "repairing\n": "of no use", "something else\n": ""} {
		_, s, _, stop := followed(t)
		stop()
		s.close()
		doubt := filepath.Join(s.d.Dir, "doubt")
		testenv.Must(t, os.WriteFile(doubt, []byte(text), 0o600))
		s.open()
		if lacks := s.d.LacksReplica(); lacks != (want == "of no use") {
			t.Errorf("%q: it has no copy to go on from: %t", text, lacks)
		}
		err := s.d.Open(t.Context(), false)
		if want == "" {
			if err == nil || !strings.Contains(err.Error(), "unknown value") {
				t.Errorf("a doubt that is not known was taken for none: %v", err)
			}
			continue
		}
		testenv.Must(t, err)
		s.wantRecord(want)
		if _, err := os.Stat(doubt); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%q is still there: %v", text, err)
		}
	}
}

// changeEveryPage is a commit that adds row 4, and puts all pages of the database in the WAL.
const changeEveryPage = "BEGIN; CREATE TABLE u(a); INSERT INTO t VALUES(4); COMMIT;"

// stoppedAsInFirstRelease returns a stopped follower, as the first release leaves a node that was primary a moment ago. The file
// has rows 1 to 3. Only the WAL has the last commit and the fence mark, and the state file has no modification time or size.
func stoppedAsInFirstRelease(t *testing.T, lastCommit string) *testNode {
	t.Helper()
	primary, s, app, stop := followed(t)
	defer stop()
	dbtest.NewApplication(t, s.path).Run("BEGIN; SELECT * FROM t;") // prevents checkpoints
	app.Run(lastCommit)
	s.follow(primary, 1, timelineOf(), primary.reach(5))
	s.close()

	file, err := os.OpenFile(s.path, os.O_RDWR, 0)
	testenv.Must(t, err)
	_, err = file.WriteAt([]byte{sqlitefile.MarkWAL}, 18)
	testenv.Must(t, errors.Join(err, file.Close()))

	state, err := os.ReadFile(s.d.AppliedPath())
	testenv.Must(t, err)
	for _, slot := range [][]byte{state[:128], state[4096:]} {
		clear(slot[96:112])
		binary.BigEndian.PutUint32(slot[124:], crc32.Checksum(slot[:124], crc32.MakeTable(crc32.Castagnoli)))
	}
	testenv.Must(t, os.WriteFile(s.d.AppliedPath(), state, 0o600))
	return s
}

func TestReplicaFencedOnlyInItsWALKeepsThatWAL(t *testing.T) {
	t.Parallel()
	s := stoppedAsInFirstRelease(t, changeEveryPage)
	before, err := os.Stat(s.path + "-wal")
	testenv.Must(t, err)
	s.open()
	if repair, err := s.settle(timelineOf(), false); repair || err != nil {
		t.Errorf("Settle() = %t, %v; want no repair", repair, err)
	}
	if after, err := os.Stat(s.path + "-wal"); err != nil || !os.SameFile(before, after) {
		t.Errorf("the WAL was removed, so readers went back to an earlier commit: %v", err)
	}
	dbtest.WantRows(t, s.path, "1 2 3 4")
	s.wantQuarantined("")
}

func TestFileCopiedOverAReplicaOfTheFirstReleaseIsQuarantined(t *testing.T) {
	t.Parallel()
	s, other := stoppedAsInFirstRelease(t, changeEveryPage), filepath.Join(t.TempDir(), "other.db")
	dbtest.SQLite(t, other, "PRAGMA journal_mode=WAL; CREATE TABLE t(a); INSERT INTO t VALUES(9); CREATE TABLE v(a); CREATE TABLE w(a);")
	// The WAL hides every page of the other file, so only the time shows the copy.
	dbtest.Run(t, "cp", other, s.path)
	testenv.Must(t, os.Chtimes(s.path, time.Time{}, time.Now().Add(time.Second)))
	s.open()
	_, err := s.settle(timelineOf(), false)
	testenv.Must(t, err)
	s.wantQuarantined("9")
}

func TestOlderFileCopiedOverAReplicaOfTheFirstReleaseIsQuarantined(t *testing.T) {
	t.Parallel()
	s, other := stoppedAsInFirstRelease(t, "CREATE TABLE u(a);"), filepath.Join(t.TempDir(), "other.db")
	dbtest.SQLite(t, other, "PRAGMA journal_mode=WAL; CREATE TABLE t(a); INSERT INTO t VALUES(9);")
	// The copy keeps a backup's time, as with cp -p, so only the checksum shows it.
	dbtest.Run(t, "cp", other, s.path)
	testenv.Must(t, os.Chtimes(s.path, time.Time{}, time.Now().Add(-time.Hour)))
	s.open()
	_, err := s.settle(timelineOf(), false)
	testenv.Must(t, err)
	s.wantQuarantined("9")
}
