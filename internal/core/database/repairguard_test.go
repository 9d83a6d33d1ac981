package database

import (
	"context"
	"errors"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/space"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pull"
)

// A replica is never replaced by one that lacks commits which this node may have acknowledged.
func TestSourceThatIsBehindIsRejected(t *testing.T) {
	t.Parallel()
	primary, s, app, stop := followed(t)
	defer stop()
	lagging := newTestNode(t)
	lagging.follow(primary, 1, timelineOf(), primary.flush())
	app.Insert(4)
	lagging.follow(primary, 1, timelineOf(), primary.flush())
	app.Insert(5)
	s.follow(primary, 1, timelineOf(), primary.flush())
	if err := s.d.RestoreReplica(t.Context(), 1, lagging.dial(), timelineOf()); !errors.Is(err, errBehind) {
		t.Errorf("repair from a lagging node: %v", err)
	}
	dbtest.WantRows(t, s.path, "1 2 3 4 5")
}

// A diverged replica is not repaired while it cannot be quarantined.
func TestRepairWaitsForQuarantine(t *testing.T) {
	t.Parallel()
	primary, s, stop := withColdPages(t)
	stop()
	primary.close()
	dbtest.SQLite(t, primary.path, pay(1))
	primary.open()
	testenv.Must(t, errors.Join(primary.d.Open(t.Context(), false), primary.d.Rescan(t.Context())))
	end, _ := primary.d.TXLog.LastHeader("app")
	end.Pre, end.Kind, end.Post.Checksum = walstream.Position{}, walstream.KindBase, primary.d.Table.Checksum()
	testenv.Must(t, primary.d.TXLog.Base(&end))
	primary.lead(1)

	blockQuarantine(t, s)
	s.d.NoteRejected()
	if err := s.d.RestoreReplica(t.Context(), 1, primary.dial(), timelineOf()); err == nil {
		t.Error("the repair succeeded without a quarantine")
	}
	wantPaid(t, s.path, 0)
}

func TestArchiveThatIsBehindOrDivergedIsRejected(t *testing.T) {
	t.Parallel()
	primary, s, _, stop := followed(t)
	defer stop()
	last := primary.flush()
	for want, at := range map[error]walstream.Position{errBehind: primary.at(1), errOffTimeline: dbtest.At(1, last.TXID+1)} {
		f := NewFollower(s.d, &Upstream{Epoch: 2, Timeline: timelineOf(last),
			Archive: func(context.Context, string) (*restore.Point, error) { return &restore.Point{Position: at}, nil }})
		if err := f.seedFromArchive(t.Context(), true); !errors.Is(err, want) {
			t.Errorf("seed from %s: got error %v, want %v", at, err, want)
		}
	}
}

func TestCommitsThatAFailoverDiscardedAreNotPulled(t *testing.T) {
	t.Parallel()
	primary, s, app, stop := followed(t)
	defer stop()
	last := primary.flush()
	app.Insert(4)
	primary.flush()
	err := s.d.PullFrom(t.Context(), 2, timelineOf(last), primary.dial(), pull.Since{Database: "app", After: last})
	if !errors.Is(err, errOffTimeline) || s.d.TXLog.Last("app") != last {
		t.Errorf("the log ends at %s, want %s: %v", s.d.TXLog.Last("app"), last, err)
	}
}

// A voter that has reported its position to a candidate must stay there, whatever the old primary sends.
func TestOldPrimaryChangesNoReplicaAfterAVote(t *testing.T) {
	t.Parallel()
	primary, s, app, stop := followed(t)
	defer stop()
	last := primary.flush()
	app.Insert(4)
	primary.flush()
	empty := newTestNode(t)
	for _, voter := range []*testNode{s, empty} {
		voter.d.Gate.Promise(2)
		if err := voter.d.RestoreReplica(t.Context(), 1, primary.dial(), timelineOf()); !errors.Is(err, dbfile.ErrPromised) {
			t.Errorf("got error %v", err)
		}
	}
	if s.d.TXLog.Last("app") != last || !empty.d.TXLog.Last("app").IsZero() {
		t.Errorf("the logs end at %s and %s", s.d.TXLog.Last("app"), empty.d.TXLog.Last("app"))
	}
	dbtest.WantRows(t, s.path, "1 2 3")
}

func TestRebuildNeedsAReplicaFromTheLogAndACurrentEpoch(t *testing.T) {
	t.Parallel()
	primary, s, app, stop := followed(t)
	defer stop()
	app.Insert(4)
	primary.flush()
	if err := s.d.RebuildFromOlder(t.Context(), 1, primary.dial(), timelineOf()); err == nil ||
		!strings.Contains(err.Error(), "does not continue") {
		t.Errorf("rebuild from a position that the log lacks: %v", err)
	}
	dbtest.WantRows(t, s.path, "1 2 3")

	s.follow(primary, 1, timelineOf(), primary.flush())
	s.d.Gate.Promise(2)
	if err := s.d.RebuildFromOlder(t.Context(), 1, primary.dial(), timelineOf()); !errors.Is(err, dbfile.ErrPromised) {
		t.Errorf("rebuild after a vote: %v", err)
	}
}

// resized returns a primary that has changed its page size, and a follower that still has the old one.
func resized(t *testing.T) (primary, follower *testNode) {
	primary, follower, app, stop := followed(t)
	stop()
	primary.close()
	app.Kill()
	changePageSize(t, primary.path)
	primary.open()
	primary.lead(1)
	primary.reach(5)
	return primary, follower
}

func TestNewPageSizeWaitsForQuarantine(t *testing.T) {
	t.Parallel()
	primary, s := resized(t)
	blockQuarantine(t, s)
	s.d.NoteRejected()
	if err := s.d.RestoreReplica(t.Context(), 1, primary.dial(), timelineOf()); err == nil {
		t.Error("the replica was replaced without a quarantine")
	}
	dbtest.WantRows(t, s.path, "1 2 3")
}

func TestNewPageSizeRemovesOnlyTheReplica(t *testing.T) {
	t.Parallel()
	primary, s := resized(t)
	replace := sync.OnceFunc(func() { s.spoil(`rm $1-wal $1-shm; sqlite3 $2 'INSERT INTO t VALUES(77)'; mv $2 $1`) })
	dial := func(ctx context.Context) (net.Conn, error) {
		replace()
		return primary.dial()(ctx)
	}
	if err := s.d.RestoreReplica(t.Context(), 1, dial, timelineOf()); !errors.Is(err, dbfile.ErrNotExamined) {
		t.Errorf("got error %v, want %v", err, dbfile.ErrNotExamined)
	}
	dbtest.WantRows(t, s.path, "77")
}

// blockQuarantine makes every quarantine of a node fail.
func blockQuarantine(t *testing.T, s *testNode) {
	t.Helper()
	testenv.Must(t, os.WriteFile(s.d.Quarantine.Path, nil, 0o600))
}

func TestDivergedTailStaysWhileItCannotBeQuarantined(t *testing.T) {
	t.Parallel()
	s, _ := deposed(t)
	last := s.d.TXLog.Last("app")
	blockQuarantine(t, s)
	if _, err := s.settle(timelineOf(s.at(2)), false); err == nil || s.d.TXLog.Last("app") != last {
		t.Errorf("the log ends at %s, want %s: %v", s.d.TXLog.Last("app"), last, err)
	}
	dbtest.WantRows(t, s.path, "1 2 3")
}

func TestFollowerIgnoresTheTimelineOfALaterEpoch(t *testing.T) {
	u := &Upstream{Epoch: 1, Timeline: timelineOf(), Now: func() state.Timeline { return timelineOf(dbtest.At(1, 1)) }}
	if newest := u.timeline().Newest(); newest != 1 {
		t.Errorf("the timeline reaches epoch %d", newest)
	}
}

func TestNewPageSizeRemovesNoReplicaAfterAVote(t *testing.T) {
	t.Parallel()
	primary, s := resized(t)
	s.d.Gate.Promise(2)
	if err := s.d.RestoreReplica(t.Context(), 1, primary.dial(), timelineOf()); !errors.Is(err, dbfile.ErrPromised) {
		t.Errorf("got error %v", err)
	}
	if s.d.Missing() {
		t.Fatal("the replica was removed")
	}
	dbtest.WantRows(t, s.path, "1 2 3")
}

// The old primary may never respond to the request for its file mode.
func TestVoteDoesNotWaitForTheFileModeOfANewPageSize(t *testing.T) {
	t.Parallel()
	primary, s := resized(t)
	requested, respond := make(chan struct{}), make(chan struct{})
	s.d.OriginalMode = func(ctx context.Context, _ string) (os.FileMode, error) {
		close(requested)
		select {
		case <-respond:
		case <-ctx.Done():
		}
		return 0, ctx.Err()
	}
	restored := make(chan error, 1)
	go func() { restored <- s.d.RestoreReplica(t.Context(), 1, primary.dial(), timelineOf()) }()
	select {
	case <-requested:
	case err := <-restored:
		t.Fatalf("the file mode was not requested: %v", err)
	}
	var voted atomic.Bool
	go func() {
		s.d.Gate.Promise(2)
		voted.Store(true)
	}()
	testenv.Eventually(t, "the vote", voted.Load)
	close(respond)
	if err := <-restored; !errors.Is(err, dbfile.ErrPromised) {
		t.Errorf("got error %v", err)
	}
	dbtest.WantRows(t, s.path, "1 2 3")
}

// The open descriptor is the only way to the commits of a removed WAL.
func TestRemovedWALStaysOpenUntilTheQuarantineHasRoom(t *testing.T) {
	t.Parallel()
	s, app := deposed(t)
	app.Insert(77)
	s.spoil(`rm $1-wal`)
	dir := testenv.Tmpfs(t, s.d.Quarantine.Path, 4096)
	testenv.Must(t, s.d.Fence(t.Context()))
	line := timelineOf(s.d.TXLog.Last("app"))
	if _, err := s.settle(line, false); !space.Full(err) {
		t.Errorf("got error %v", err)
	}
	dbtest.Run(t, "mount", "-o", "remount,size=4m", dir)
	if _, err := s.settle(line, false); !s.quarantined("77") {
		t.Errorf("the commit is not in quarantine: %v", err)
	}
}

// changePageSize converts a closed database to 8 KiB pages, and adds the row 4.
//
// Leaving WAL mode ignores the busy timeout. A process that a parallel test has just forked shares this process's locks until
// its exec, so the first attempt can fail.
func changePageSize(t *testing.T, path string) {
	t.Helper()
	testenv.Eventually(t, "the end of WAL mode", func() bool { return dbtest.TrySQLite(path, "PRAGMA journal_mode=DELETE") == "delete" })
	dbtest.SQLite(t, path, "PRAGMA page_size=8192; VACUUM; PRAGMA journal_mode=WAL; INSERT INTO t VALUES(4)")
}
