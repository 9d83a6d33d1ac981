package testcluster_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/s3server"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// TestArchiveOverFailovers checks that a restore from the archive matches the new primary exactly after each
// failover. The test repeatedly kills the primary under load. Commits lost in a failover must be absent from
// the restore, but saved in a node's quarantine directory.
func TestArchiveOverFailovers(t *testing.T) {
	testenv.Mission(t)
	t.Parallel()
	newArchivedByTier(t, time.Duration(pick(4, 12))*time.Minute, testcluster.Options{Args: calm}).archiveOverFailovers(t)
}

func (a *archived) archiveOverFailovers(t *testing.T) {
	a.startAll()
	for i := range testenv.ByTier(1, 2, 10) {
		banks := a.startBanks(100)
		old := a.ready(banks)
		a.pause(500 * time.Millisecond) // Sleep for a random time, so that the kill below hits a random point between uploads.
		since := app.Clock()
		if hostDies := i%2 == 1; hostDies {
			old.Crash()
			banks[old].Kill()
			delete(banks, old)
		} else {
			old.Kill()
		}
		heir, took := a.takeover(banks, old, since)
		a.waitMore(banks[heir], 20)
		a.finishAll(banks)
		r := a.checkArchive(a.primary())
		t.Logf("kill %d: %s after %s after %s; restored transaction %s of epoch %s", i+1, heir.Name, old.Name, took, r.TXID, r.Epoch)
		testenv.Must(a.t, a.StartNode(old))
		t.Logf("%+v", a.verify())
	}
	out, err := a.Nodes[0].Exec(a.ctx, "archive", "check", a.url)
	if err != nil || !strings.Contains(out, " 0 problems") {
		t.Errorf("archive check: %s %v", out, err)
	}
}

// TestRestoreToAnyPoint checks point-in-time recovery by TXID and by timestamp. The archive spans compacted
// files, a snapshot and a switchover. Each restore must report a transaction at or before the target, and
// contain exactly the application's state at that transaction.
func TestRestoreToAnyPoint(t *testing.T) {
	testenv.Mission(t)
	t.Parallel()
	a := newArchivedByTier(t, time.Duration(pick(4, 9))*time.Minute, testcluster.Options{Args: append([]string{"--archive-interval", "200ms", "--archive-compaction", "500ms,2s"}, calm...)})
	a.startAll()
	primary := a.primary()
	s := newSteps(a.world, primary)
	length := pick(200, 2500)
	a.waitArchived(primary) // Make sure that the state before the first commit is archived.
	a.runSteps(s, primary, length)
	_, err := primary.Run(a.ctx, "snapshot", testcluster.DatabaseName)
	testenv.Must(a.t, err)
	// Compaction merges commits in the archive, so not every commit can be restored exactly. A snapshot or a
	// switchover ends an archive file, so the last commit before it must stay restorable. Collect those commits
	// in this slice.
	sure := []int{s.count()}
	a.runSteps(s, primary, length/2)
	_, err = primary.Run(a.ctx, "switchover")
	testenv.Must(a.t, err)
	testenv.Must(a.t, a.WaitSettled(a.ctx))
	sure = append(sure, s.count())
	a.runSteps(s, a.primary(), length)
	all := s.count()
	if end := s.check(t, a.checkArchive(a.primary())); end != all {
		t.Fatalf("the archive ends with commit %d of %d", end, all)
	}
	first, _ := s.at(1)
	_, last := s.at(all)
	worst := 0
	for range pick(4, 20) {
		commit := 1 + a.rng.IntN(all)
		worst = max(worst, commit-a.restoreToPoint(s, sure, commit, "--or-before", "--txid", s.txid(commit)))
		at := first.Add(time.Duration(a.rng.Int64N(int64(last.Sub(first)))))
		commit = s.before(at)
		worst = max(worst, commit-a.restoreToPoint(s, sure, commit, "--timestamp", at.UTC().Format(time.RFC3339Nano)))
	}
	t.Logf("%d commits; a boundary was up to %d commits before the point", all, worst)
}

// runSteps runs the deterministic writer s on primary until it has made at least the given number of
// additional commits.
func (a *archived) runSteps(s *steps, primary *testcluster.Node, commits int) {
	a.t.Helper()
	end := s.count() + commits
	s.during(a.world, primary, 100, func() {
		a.eventually("commits", func() bool { return s.count() >= end }, nil)
	})
}

// restoreToPoint runs a point-in-time restore, verifies the rows, and returns the number of the last restored
// commit. The "most" argument is the target commit, which the restore must not pass.
//
// Compaction merges commits in the archive, so the restore may stop short of the target. The "sure" argument
// lists commits that end an archive file. If such a commit precedes the target, the restore must include it.
func (a *archived) restoreToPoint(s *steps, sure []int, most int, args ...string) int {
	a.t.Helper()
	r, err := a.restore(a.direct(), args...)
	testenv.Must(a.t, err)
	got := s.check(a.t, r)
	if got > most {
		a.t.Errorf("restored to %v: commit %d, after commit %d", args, got, most)
	}
	for _, commit := range sure {
		if commit < most && got < commit {
			a.t.Errorf("restored to %v: commit %d, and commit %d can be had", args, got, commit)
		}
	}
	return got
}

// TestRetentionWhileRestoring runs restores while retention deletes old objects. A restore of the latest
// state must succeed if it takes less than --archive-grace. Any other restore may fail, but its error must
// name a missing object or say that the target is outside the archived range.
func TestRetentionWhileRestoring(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "starts a cluster for a less common case")
	for _, tt := range []struct {
		grace, delay time.Duration
		points       bool // Restore to random past commits instead of the latest, with a random delay on S3 requests.
	}{
		{2 * time.Second, 50 * time.Millisecond, false},
		{200 * time.Millisecond, 400 * time.Millisecond, true},
	} {
		t.Run(fmt.Sprintf("grace %s, answers after %s", tt.grace, tt.delay), func(t *testing.T) {
			a := newOnS3(t, time.Duration(pick(2, 5))*time.Minute, testcluster.Options{Size: 1, Args: append([]string{
				"--archive-interval", "100ms", "--archive-compaction", "500ms,2s", "--archive-snapshot-interval", "1s",
				"--archive-retention", "2s", "--archive-detail", "200ms,500ms", "--archive-grace", tt.grace.String(),
			}, calm...)})
			n := a.startFirst()
			a.waitArchived(n) // Make sure that the archive has something to restore.
			s := newSteps(a.world, n)
			slow := a.startProxy(a.world)
			slow.Set(s3server.Faults{Delay: tt.delay})
			from := s3server.URL(slow.Endpoint(), prefix+"/"+testcluster.DatabaseName)
			right, named, wantRight := 0, 0, pick(2, 50)
			deleted := func() float64 {
				n, err := metric(a.ctx, n, `lsnode_archive_deleted_objects_total{database="app"}`)
				testenv.Must(a.t, err)
				return n
			}
			s.during(a.world, n, 100, func() {
				for right < wantRight || named < pick(1, 10) && tt.points || deleted() < 20 {
					testenv.Must(a.t, a.ctx.Err())
					var args []string
					if tt.points {
						slow.Set(s3server.Faults{Delay: time.Duration(a.rng.Int64N(int64(tt.delay)))})
						// Retention falls behind on a busy machine, so each surplus success doubles the range of targets.
						reach := 300 << min(max(0, right-wantRight), 10)
						args = []string{"--or-before", "--txid", s.txid(max(0, s.count()-a.rng.IntN(reach)))}
					}
					began := time.Now()
					r, err := a.restore(from, args...)
					switch {
					case err == nil:
						right++
						s.check(t, r)
					case !namesObject(err):
						t.Errorf("restore %v: %v", args, err)
					case !tt.points && time.Since(began) < tt.grace:
						t.Errorf("restore of the latest state in %s: %v", time.Since(began), err)
					default:
						named++
					}
				}
			})
			t.Logf("%d restores are right, %d named what they miss; %v objects were deleted meanwhile", right, named, deleted())
			// Wait until retention stops deleting objects, so that the final restore succeeds even if it is slow.
			for before := -1.0; before != deleted(); {
				before = deleted()
				time.Sleep(tt.grace + time.Second)
			}
			s.check(t, a.checkArchive(n))
		})
	}
}

// namesObject reports whether a restore error names a missing object or says that the target is outside the
// archived range.
func namesObject(err error) bool {
	return strings.Contains(err.Error(), "missing from the archive: "+testcluster.DatabaseName+"/") ||
		strings.Contains(err.Error(), "target is older than the archive") || strings.Contains(err.Error(), "beyond the end of the archive")
}
