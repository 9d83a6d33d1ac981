package database

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/core/database/release"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/pull"
)

// withColdPages creates a database whose table "cold" has one row per page, and adopts it. No log has those pages.
// It returns the running primary and a follower.
func withColdPages(t *testing.T) (s, follower *testNode, stop func()) {
	t.Helper()
	s, follower = newTestNode(t), newTestNode(t)
	dbtest.CreateTable(t, s.path)
	dbtest.SQLite(t, s.path, "CREATE TABLE cold(state, pad); WITH n(i) AS (SELECT 1 UNION SELECT i+1 FROM n WHERE i < 12) "+
		"INSERT INTO cold SELECT 'open', zeroblob(3000) FROM n")
	stop = s.lead(1)
	dbtest.SQLite(t, s.path, "INSERT INTO t VALUES(1)")
	follower.follow(s, 1, timelineOf(), s.reach(2))
	return s, follower, stop
}

// pay returns a statement that makes the same change to each of the first pages of the cold table. With an even
// number of pages, the database's checksum stays the same.
func pay(rows int) string {
	return fmt.Sprintf("UPDATE cold SET state = 'paid' WHERE rowid <= %d", rows)
}

func wantPaid(t *testing.T, path string, want int) {
	t.Helper()
	dbtest.WantOutput(t, dbtest.SQLite(t, path, "SELECT count(*) FROM cold WHERE state = 'paid'"), fmt.Sprint(want))
}

// electAlone settles the node as a candidate that reaches no other replica.
func (s *testNode) electAlone() (repair bool) {
	s.t.Helper()
	repair, err := s.d.SettleCandidate(s.t.Context(), timelineOf(), 0, func(context.Context) bool { return true })
	testenv.Must(s.t, err)
	return repair
}

// flush returns the primary's position after all commits so far.
func (s *testNode) flush() walstream.Position {
	s.t.Helper()
	at, err := s.d.Flush(s.t.Context())
	testenv.Must(s.t, err)
	return at
}

func notSole() bool { return false }

// The only replica has commits whose WAL is gone. They are logged before the file accepts another write.
func TestUnprovenCommitsAreLoggedFirst(t *testing.T) {
	t.Parallel()
	for _, rows := range []int{3, 4} {
		s, follower, stop := withColdPages(t)
		stop()
		s.close()
		dbtest.SQLite(t, s.path, pay(rows))
		s.open()
		start := s.d.TXLog.Last("app")
		if s.electAlone() {
			t.Fatal("the file was not accepted")
		}
		var writableEarly atomic.Bool
		s.leadAs(&Session{Epoch: 2, Sole: notSole, Valid: func() bool {
			if s.d.Unfenced() && s.d.TXLog.Last("app").TXID == start.TXID {
				writableEarly.Store(true)
			}
			return true
		}})
		follower.follow(s, 2, timelineOf(start), s.reach(start.TXID+1))
		wantPaid(t, follower.path, rows)
		if writableEarly.Load() {
			t.Error("the file was writable before its changes were logged")
		}
	}
}

// A change of one or two pages without a WAL may be damage, so it is not replicated. The primary serves the rest
// and looks for a successor. It quarantines the pages as a follower, or logs them as the only voter.
func TestUnexplainedPagesAreNotReplicated(t *testing.T) {
	t.Parallel()
	for _, becomesSole := range []bool{false, true} {
		s, follower, stop := withColdPages(t)
		stop()
		s.close()
		dbtest.SQLite(t, s.path, pay(2))
		s.open()
		start := s.d.TXLog.Last("app")
		if s.electAlone() || !s.d.Unexplained() {
			t.Fatal("the pages are not unexplained")
		}
		// A client may empty the WAL during the election. Lifting the fence then changes the WAL's salts.
		if !becomesSole && !testenv.Quick() {
			dbtest.SQLite(t, s.path, "PRAGMA busy_timeout=60000; PRAGMA wal_checkpoint(TRUNCATE)")
			s.until("the WAL is empty", func() bool { return s.d.Replica().Stats().Frames == 0 })
		}
		var sole, asked atomic.Bool
		stop = s.leadAs(&Session{Epoch: 2, Valid: func() bool { return true }, Sole: sole.Load,
			HandOver: func(context.Context) error { asked.Store(true); return errors.New("no successor") }})
		dbtest.SQLite(t, s.path, "INSERT INTO t VALUES(2)")
		follower.follow(s, 2, timelineOf(start), s.flush())
		dbtest.WantRows(t, follower.path, "1 2")
		wantPaid(t, follower.path, 0)
		s.until("a switchover is tried", asked.Load)
		if becomesSole {
			sole.Store(true)
			s.until("the pages are logged", func() bool { return !s.d.Unexplained() })
			follower.follow(s, 2, timelineOf(start), s.d.TXLog.Last("app"))
			wantPaid(t, follower.path, 2)
			continue
		}
		stop()
		s.crash()
		if repair, err := s.settle(timelineOf(start), false); err != nil || !repair {
			t.Fatalf("repair %t, %v", repair, err)
		}
		_, saved := s.quarantineEntry()
		wantPaid(t, saved, 2)
	}
}

// After a checkpoint, readers get the pages of unlogged commits from the main file, where no stored checksum covers them.
func TestCandidateChecksCheckpointedPagesOfUnloggedCommits(t *testing.T) {
	t.Parallel()
	for name, quarantined := range map[string]int{"intact": 0, "damaged": 1} {
		t.Run(name, func(t *testing.T) {
			s, app := deposed(t)
			app.Insert(4)
			testenv.Must(t, s.d.Fence(t.Context()))
			_, err := s.d.File.Checkpoint(s.d.Replica().Stats().Frames)
			testenv.Must(t, err)
			if name == "damaged" {
				_, err := s.d.File.Main().WriteAt([]byte("damaged!"), int64(s.d.File.PageSize())+1000)
				testenv.Must(t, err)
			}
			s.electAlone()
			if got := s.counted().quarantined; got != quarantined {
				t.Errorf("quarantined %d commits, want %d", got, quarantined)
			}
		})
	}
}

// A primary whose page checksums describe its file instead of its log must not conclude that nothing has changed.
func TestRescannedTableHidesNoChange(t *testing.T) {
	t.Parallel()
	s, follower, stop := withColdPages(t)
	stop()
	s.close()
	dbtest.SQLite(t, s.path, pay(1))
	s.open()
	testenv.Must(t, errors.Join(s.d.Open(t.Context(), false), s.d.Rescan(t.Context())))
	s.lead(1)
	follower.follow(s, 1, timelineOf(), s.reach(3))
	wantPaid(t, follower.path, 1)
}

// After a release, only the released file's own commits are accepted.
func TestOtherFileOverReleasedFile(t *testing.T) {
	t.Parallel()
	for name, script := range map[string]string{
		"another database":           strings.Repeat("CREATE TABLE t(a); DROP TABLE t;", 10) + "CREATE TABLE t(a)",
		"an old backup with commits": "DELETE FROM t; CREATE TABLE more(a)",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, _, stop := withColdPages(t)
			other := filepath.Join(s.dir, "other.db")
			if name != "another database" {
				dbtest.SQLite(t, s.path, "PRAGMA wal_checkpoint")
				dbtest.Run(t, "cp", s.path, other)
			}
			dbtest.SQLite(t, other, "PRAGMA journal_mode=WAL;"+script)
			stop()
			testenv.Must(t, s.d.Fence(t.Context()))
			s.close()
			testenv.Must(t, release.Release(t.Context(), s.path))
			dbtest.Run(t, "cp", other, s.path)
			s.open()
			s.electAlone()
			s.quarantineEntry()
		})
	}
}

// A release without commits leaves nothing to quarantine, however often it is repeated.
func TestReleaseWithoutCommits(t *testing.T) {
	t.Parallel()
	_, s, _ := withColdPages(t)
	for range 2 {
		s.close()
		testenv.Must(t, errors.Join(release.Release(t.Context(), s.path), release.Release(t.Context(), s.path)))
		if _, ok := release.Recorded(s.path); !ok {
			testenv.Missing(t, testenv.Kernel, "needs extended attributes")
		}
		s.open()
		if repair, err := s.settle(timelineOf(), false); err != nil || repair {
			t.Fatalf("repair %t, %v", repair, err)
		}
		if _, err := os.Stat(s.d.Quarantine.Path); err == nil {
			t.Fatal("the file was quarantined")
		}
	}
}

// A follower with an intact replica quarantines it before it repairs a disagreement with the primary.
func TestIntactReplicaIsQuarantinedBeforeRepair(t *testing.T) {
	t.Parallel()
	for name, diverge := range map[string]func(primary *testNode, end walstream.Header){
		// The primary's next transaction has a checksum that the follower cannot reach.
		"checksum mismatch": func(primary *testNode, end walstream.Header) {
			page := make([]byte, end.PageSize)
			end.Pre, end.Kind = end.Post, walstream.KindPages
			end.Post.TXID, end.Post.Checksum = end.Post.TXID+1, primary.d.Table.Checksum()
			f, err := os.Open(primary.path)
			testenv.Must(t, err)
			defer f.Close()
			_, err = f.ReadAt(page, int64(end.PageSize))
			testenv.Must(t, err)
			if pagesum.Page(2, page) != primary.d.Table.Get(2) {
				t.Fatal("page 2 is not checkpointed")
			}
			testenv.Must(t, primary.d.TXLog.Append(&walstream.Txn{Header: end,
				Pages: func(yield func(walstream.Page, error) bool) { yield(walstream.Page{No: 2, Data: page}, nil) }}, nil))
		},
		// The primary's log has another checksum at the follower's position.
		"position rejected": func(primary *testNode, end walstream.Header) {
			end.Pre, end.Kind, end.Post.Checksum = walstream.Position{}, walstream.KindBase, primary.d.Table.Checksum()
			testenv.Must(t, primary.d.TXLog.Base(&end))
		},
	} {
		t.Run(name, func(t *testing.T) {
			primary, s, stop := withColdPages(t)
			stop()
			primary.close()
			dbtest.SQLite(t, primary.path, pay(1))
			primary.open()
			testenv.Must(t, errors.Join(primary.d.Open(t.Context(), false), primary.d.Rescan(t.Context())))
			end, _ := primary.d.TXLog.LastHeader("app")
			diverge(primary, end)
			primary.lead(1)
			dbtest.SQLite(t, primary.path, "INSERT INTO t VALUES(2)")
			s.follow(primary, 1, timelineOf(), primary.flush())
			wantPaid(t, s.path, 1)
			_, saved := s.quarantineEntry()
			wantPaid(t, saved, 0)
		})
	}
}

// A node that awaits a repair and then becomes the only voter logs its file, even where no spot check looks.
func TestOnlyVoterLogsUnrepairedFile(t *testing.T) {
	t.Parallel()
	s, follower, stop := withColdPages(t)
	dbtest.SQLite(t, s.path, "CREATE TABLE big(v); INSERT INTO big VALUES(zeroblob(8 << 20))")
	s.flush()
	stop()
	s.close()
	dbtest.SQLite(t, s.path, pay(1))
	s.open()
	if repair, err := s.settle(timelineOf(), false); err != nil || !repair {
		t.Fatalf("repair %t, %v", repair, err)
	}
	s.lead(1)
	follower.follow(s, 1, timelineOf(), s.flush())
	wantPaid(t, follower.path, 1)
}

// A fenced file that replaces a cleanly stopped replica is not mistaken for that replica after it has been locked.
func TestOtherFencedFileIsQuarantined(t *testing.T) {
	t.Parallel()
	_, s, _ := withColdPages(t)
	_, other, _, _ := followed(t)
	s.close()
	other.close()
	for _, suffix := range []string{"", "-wal", "-shm"} {
		testenv.Must(t, os.RemoveAll(s.path+suffix))
		// Closing a replica can remove its WAL.
		if err := os.Rename(other.path+suffix, s.path+suffix); suffix == "" || !os.IsNotExist(err) {
			testenv.Must(t, err)
		}
	}
	s.open()
	if repair, err := s.settle(timelineOf(), false); err != nil || !repair {
		t.Fatalf("repair %t, %v", repair, err)
	}
	_, saved := s.quarantineEntry()
	dbtest.WantRows(t, saved, "1 2 3")
}

// A damage report from before a replica was found overwritten does not limit the pages that are repaired.
func TestOutdatedDamageReport(t *testing.T) {
	t.Parallel()
	primary, s, _ := withColdPages(t)
	s.close()
	other := filepath.Join(s.dir, "other.db")
	dbtest.CreateTable(t, other)
	dbtest.Run(t, "cp", other, s.path)
	s.open()
	f := NewFollower(s.d, &Upstream{Epoch: 1, Timeline: timelineOf(), Dial: func(string) pull.Dialer { return primary.dial() },
		Sources: func() []string { return nil }})
	repaired := f.RequestPageRepair(&dbfile.Report{Damaged: map[uint32]string{2: "page checksum mismatch"}})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); f.Run(ctx) }()
	s.until("the repair", func() bool { return len(repaired) > 0 })
	testenv.Must(t, <-repaired)
	cancel()
	<-done
	dbtest.WantRows(t, s.path, "1")
	dbtest.WantOutput(t, dbtest.SQLite(t, s.path, "SELECT count(*) FROM cold"), "12")
}

// A node fences its files long before it settles them if there is no primary. A file that was copied over the
// replica meanwhile must be recorded as such, and not be mixed with the replica's WAL.
func TestOverwrittenReplicaIsNoticedWhenFenced(t *testing.T) {
	t.Parallel()
	primary, s, _, _ := followed(t)
	dbtest.SQLite(t, primary.path, "INSERT INTO t VALUES(4)")
	s.follow(primary, 1, timelineOf(), primary.flush())
	s.close()
	other := filepath.Join(s.dir, "other.db")
	dbtest.SQLite(t, other, "PRAGMA journal_mode=WAL; CREATE TABLE u(a); CREATE TABLE t(a); INSERT INTO t VALUES(7)")
	dbtest.Run(t, "cp", other, s.path)
	s.open()
	testenv.Must(t, s.d.Fence(t.Context()))
	s.wantRecord("open")
	dbtest.WantRows(t, s.path, "7")
}
