package daemon

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/internal/core/replication"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// tryLeave returns the result of "lsnode leave" on a host.
func (l *life) tryLeave(h *lifeHost) (err error) {
	n := h.node()
	h.leaving = true
	l.await("the end of leave", l.background(func(ctx context.Context) { err = n.Leave(ctx) }))
	h.leaving = err == nil
	return err
}

func (l *life) wantLeaveRefused(h *lifeHost, reason string) {
	l.t.Helper()
	if err := l.tryLeave(h); !errors.Is(err, api.ErrRefused) || !strings.Contains(err.Error(), reason) {
		l.fail("leave returned %v", err)
	}
}

func (l *life) awaitLocalFile(h *lifeHost, name string) {
	l.t.Helper()
	l.await("the status names "+name, func() bool {
		return h.node() != nil && slices.Contains(h.node().Status(l.t.Context()).LocalFiles, h.path(name))
	})
}

func TestTenantCreatedAfterASwitchoverIsStranded(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	runPlanned(t, "auto", make([]Config, 3), func(l *plannedLife) {
		h := l.primary
		testenv.Must(l.t, l.trySwitchover())
		s := l.signUp(h, "late")
		l.awaitProblems(health.KindDatabase)
		l.wantLeaveRefused(h, "lsnode switchover --to "+h.cfg.Name)
		l.hindered = time.Now()
		l.wantStopError(h, "commits of late are only on this node")

		// The problem outlasts the hour, after which a further file is no problem.
		l.stopFollowers()
		time.Sleep(2 * time.Hour)
		l.hosts[1].start()
		l.hosts[2].start()
		l.await("another primary", func() bool { return l.primary != nil })
		l.repair()
		l.signUp(h, "cache")
		l.awaitLocalFile(h, "cache")
		l.awaitProblems(health.KindDatabase)
		n := h.node()
		l.await("the switchover", l.background(func(ctx context.Context) { _ = n.Switchover(ctx, h.cfg.Name) }))
		l.await("the tenant is replicated", func() bool { return l.isReplicated(s) })
		l.awaitProblems()
	})
}

func TestCachesAndCopiesAreOnlyNamed(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	runPlanned(t, "auto", make([]Config, 3), func(l *plannedLife) {
		former, follower := l.primary, l.hosts[2]
		testenv.Must(l.t, l.trySwitchover())
		testenv.Must(l.t, l.stopAndWait(former))
		for _, suffix := range []string{"", "-wal"} {
			content, _ := os.ReadFile(former.path("app") + suffix) // there may be no WAL
			testenv.Must(l.t, os.WriteFile(former.path("copy")+suffix, content, 0o644))
		}
		l.repair()
		l.signUp(follower, "cache")
		l.awaitLocalFile(former, "copy")
		l.awaitLocalFile(follower, "cache")
		l.awaitProblems()
		if _, err := os.Stat(follower.path("cache") + "-shm"); err == nil {
			l.fail("the node has opened the cache")
		}
		testenv.Must(l.t, l.stopAndWait(former))
		l.repair()
		testenv.Must(l.t, l.tryLeave(follower))
	})
}

func TestDatabaseAddedInARollingRestartIsNotStranded(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	runPlanned(t, "auto", make([]Config, 3), func(l *plannedLife) {
		h, path := l.primary, filepath.Join(l.t.TempDir(), "added.db")
		testenv.Must(l.t, l.stopAndWait(h))
		l.signUp(h, ".added")
		content, err := os.ReadFile(h.path(".added"))
		testenv.Must(l.t, errors.Join(err, os.WriteFile(path, content, 0o644)))
		h.cfg.Databases = append(h.cfg.Databases, Database{Name: "added", Path: path})
		h.start()
		l.pass(10 * time.Second)
		l.awaitProblems()
		testenv.Must(l.t, l.stopAndWait(h))
	})
}

func TestUnreadableFileOrDirectoryIsNoSuccess(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	runPlanned(t, "auto", make([]Config, 3), func(l *plannedLife) {
		h := l.primary
		testenv.Must(l.t, l.trySwitchover())
		l.signUp(h, "torn")
		testenv.Must(l.t, os.Truncate(h.path("torn"), 4096))
		l.awaitProblems(health.KindUnknown)
		l.wantLeaveRefused(h, "cannot tell")
		removeDatabase(l.t, h.path("torn"))
		l.awaitProblems()

		l.withoutDirectory(h, func() {
			err, found := h.node().strays.CheckExit(l.t.Context()), h.node().strays.Report(new(api.Status))
			if err == nil || found == nil {
				l.t.Errorf("without the directory, the exit returns %v, and the problems are %v", err, found)
			}
		})
	})
}

// repeatSignup kills the primary during a signup, which then succeeds on the next primary.
func (l *life) repeatSignup() (first, second *signup) {
	// A commit to another database at the moment of the crash would be quarantined too.
	readOnly := l.readOnly
	l.readOnly = true
	l.pass(time.Second)
	h := l.primary
	h.crash(false)
	h.awaitExit()
	l.readOnly = readOnly
	first = l.signUp(h, "shop")
	l.await("a failover", func() bool { return l.primary != nil })
	second = l.signUp(l.primary, "shop")
	l.await("the registration", func() bool { return l.primary.node().cluster.State().IsRegistered("shop") })
	l.pass(3 * time.Second)
	return first, second
}

func TestFirstAttemptOfARepeatedSignupIsQuarantined(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	for name, upgraded := range map[string]bool{"with a record": false, "after an upgrade": true} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			l := startArchiving(t, false, Config{}, Config{})
			first, second := l.repeatSignup()
			if upgraded {
				testenv.Must(t, os.Remove(filepath.Join(first.host.cfg.DataDir, "stray.json")))
			}
			l.repair()
			l.await("the replica replaces the file", func() bool { return l.isQuarantined(first) && l.isReplicated(second) })
			l.awaitProblems(health.KindQuarantine)
			if left, _ := filepath.Glob(first.host.path("shop") + ".*"); len(left) > 0 {
				l.fail("files are left: %v", left)
			}
		})
	}
}

// The former primary returns only after its successor has failed, so it is a candidate before it is a follower.
func TestFirstAttemptOfARepeatedSignupDoesNotBlockAPromotion(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	virtualtest.Run(t, func(t *testing.T) {
		l := startArchiving(t, false, Config{}, Config{NoPromote: true})
		first, second := l.repeatSignup()
		second.host.crash(false)
		first.host.start()
		l.await("the former primary serves the second attempt", func() bool {
			return l.primary == first.host && l.isQuarantined(first) && l.holds(first.host.path("shop"), second)
		})
	})
}

// No responding voter has the tenant, because the former primary received only the cluster state.
func TestFirstAttemptOfARepeatedSignupDoesNotWinAPromotion(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	virtualtest.Run(t, func(t *testing.T) {
		l := startArchiving(t, false, Config{}, Config{Witness: true})
		l.readOnly = true
		first, second := l.repeatSignup()
		n := second.host.node()
		n.cluster.Server.Handle(replication.MethodLookupChecksum, func(context.Context, string, []byte) (any, error) {
			return nil, errors.New("busy")
		})
		first.host.start()
		l.pass(5 * time.Second)
		if l.isQuarantined(first) {
			l.fail("the file was quarantined although it may be an earlier state of the tenant")
		}
		second.host.crash(false)
		l.await("the promotion", func() bool { return l.primary == first.host })
		if !l.isQuarantined(first) || l.holds(first.host.path("shop"), first) {
			l.fail("the first attempt has become the tenant")
		}
		second.host.start()
		l.await("the second attempt is kept", func() bool { return l.isReplicated(second) || l.isQuarantined(second) })
	})
}

func TestMistakenJoinMovesNoTenant(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	virtualtest.Run(t, func(t *testing.T) {
		l := startArchiving(t, false, Config{})
		theirs := l.signUp(l.primary, "shop")
		l.await("the tenant is replicated", func() bool { return l.isReplicated(theirs) })
		h := l.addHost(Config{})
		own := l.signUp(h, "shop")
		for range 2 {
			l.awaitProblems(health.KindDatabase)
			l.pass(10 * time.Second)
			if !l.holds(h.path("shop"), own) {
				l.fail("the new host's file was moved")
			}
			h.terminate()
			h.start()
		}
	})
}

// A second handle would drop the first one's locks when it closes the file.
func TestFileHasOneHandleAtATime(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l := startArchiving(t, false, Config{})
		h := l.hosts[1]
		l.signUp(h, "cache")
		l.awaitLocalFile(h, "cache")
		set := h.node().databases
		first, second := set.Peek("cache"), set.Peek("cache")
		if added, err := set.Get("cache"); err != nil || second != first || added != first {
			t.Fatalf("got the handles %p, %p and %p: %v", first, second, added, err)
		}
		set.Drop(first)
		if _, err := first.Unadopted.Inspect(t.Context()); err == nil {
			t.Error("a dropped handle still opens the file")
		}
	})
}

// The handover does not wait for the tenant, because the primary has rejected its file.
func TestSoleVoterDoesNotLeaveWithATenant(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	virtualtest.Run(t, func(t *testing.T) {
		l := startArchiving(t, false, Config{})
		h := l.primary
		if !h.node().cluster.SoleVoter() {
			l.fail("both hosts vote")
		}
		l.signUp(h, ".torn")
		testenv.Must(t, errors.Join(os.Truncate(h.path(".torn"), 4096), os.Rename(h.path(".torn"), h.path("torn"))))
		l.awaitProblems(health.KindDatabase)
		l.wantLeaveRefused(h, "torn")
		removeDatabase(t, h.path("torn"))
		l.awaitProblems()
		testenv.Must(t, l.tryLeave(h))
	})
}

func TestTornFirstAttemptMakesWayForTheReplica(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	for name, size := range map[string]int64{"in the header": 10, "after the first page": 4096} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			l := startArchiving(t, false, Config{}, Config{})
			first, second := l.repeatSignup()
			testenv.Must(t, os.Truncate(first.host.path("shop"), size))
			l.repair()
			l.await("the replica replaces the file", func() bool { return l.isReplicated(second) })
			if kept, _ := filepath.Glob(first.host.path("shop") + ".replaced-*"); len(kept) == 0 {
				l.fail("the file was not kept")
			}
			first.host.terminate()
			l.repair()
			l.awaitProblems(health.KindQuarantine)
			_, err := first.host.node().accept("shop")
			testenv.Must(t, err)
			l.awaitProblems()
		})
	}
}

func TestInspectionLeavesNoFilesBehind(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	runPlanned(t, "auto", make([]Config, 3), func(l *plannedLife) {
		h := l.primary
		testenv.Must(l.t, l.trySwitchover())
		l.signUp(h, "export")
		l.wantLeaveRefused(h, "commits of export")
		testenv.Must(l.t, os.Remove(h.path("export")))
		if left, _ := filepath.Glob(h.path("export") + "*"); len(left) > 0 {
			l.fail("files are left: %v", left)
		}
	})
}

// withoutDirectory calls f while a host's watched directory cannot be read.
func (l *life) withoutDirectory(h *lifeHost, f func()) {
	dir := h.cfg.DBDir
	testenv.Must(l.t, errors.Join(os.Rename(dir, dir+".moved"), os.WriteFile(dir, nil, 0o644)))
	defer func() { testenv.Must(l.t, errors.Join(os.Remove(dir), os.Rename(dir+".moved", dir))) }()
	f()
}

func TestUnreadableDirectoryFailsNoStopOfANodeThatWasNeverPrimary(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l := startArchiving(t, false, Config{})
		strays := l.hosts[1].node().strays
		l.withoutDirectory(l.hosts[1], func() {
			if exit, leave := strays.CheckExit(t.Context()), strays.CheckLeave(t.Context()); exit != nil || leave == nil {
				t.Errorf("the exit returns %v, and leave returns %v", exit, leave)
			}
		})
	})
}

func TestStrandedTenantIsRememberedWhileTheDirectoryIsAbsent(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	runPlanned(t, "auto", make([]Config, 3), func(l *plannedLife) {
		h := l.primary
		testenv.Must(l.t, l.trySwitchover())
		l.signUp(h, "late")
		l.awaitProblems(health.KindDatabase)
		dir := h.cfg.DBDir
		testenv.Must(l.t, os.Rename(dir, dir+".moved"))
		err := h.node().strays.CheckExit(l.t.Context())
		record, _ := os.ReadFile(filepath.Join(h.cfg.DataDir, "stray.json"))
		testenv.Must(l.t, os.Rename(dir+".moved", dir))
		if err == nil || !strings.Contains(string(record), `"late"`) {
			l.fail("the exit returns %v, and the record is %s", err, record)
		}
		removeDatabase(l.t, h.path("late"))
	})
}

func TestTenantThatLosesAComparisonIsQuarantined(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	runPlanned(t, "auto", make([]Config, 3), func(l *plannedLife) {
		l.awaitMembership()
		loser := l.signUp(l.hosts[2], "shop")
		l.awaitLocalFile(loser.host, "shop")
		winner, n := l.signUp(l.primary, "shop"), l.primary.node()
		l.await("a conflict", func() bool { return l.isReported(winner) })
		l.await("the choice", l.background(func(ctx context.Context) { _ = n.Switchover(ctx, winner.host.cfg.Name) }))
		l.await("one file is replicated and the other quarantined", func() bool {
			return l.isReplicated(winner) && l.isQuarantined(loser)
		})
	})
}

func TestBackupOnFormerPrimaryIsAcceptedOnlyByName(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	runPlanned(t, "auto", make([]Config, 3), func(l *plannedLife) {
		h := l.primary
		testenv.Must(l.t, l.trySwitchover())
		l.signUp(h, "backup")
		l.awaitProblems(health.KindDatabase)
		_, err := h.node().accept("")
		testenv.Must(l.t, err)
		const advice = "run lsnode accept backup there, and write backups outside --db-dir"
		if problems := l.problems(h); len(problems) != 1 || !strings.Contains(problems[0].Message, advice) {
			l.fail("after a bare accept, the problems are %+v, want one with %q", problems, advice)
		}
		for _, want := range []bool{true, false} {
			if got, err := h.node().accept("backup"); err != nil || got.Local != want {
				l.fail("accept returned %+v, %v; want local = %t", got, err, want)
			}
		}
		l.awaitProblems()
		l.awaitLocalFile(h, "backup")
		testenv.Must(l.t, l.stopAndWait(h))
		testenv.Must(l.t, os.Remove(h.path("backup")))
	})
}

func TestSymbolicLinkIsNotQuarantined(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	virtualtest.Run(t, func(t *testing.T) {
		l := startArchiving(t, false, Config{}, Config{})
		first, second := l.repeatSignup()
		h := first.host
		target := filepath.Join(h.dir, "unrelated.db")
		testenv.Must(t, os.Rename(h.path("shop"), target))
		testenv.Must(t, os.Symlink(target, h.path("shop")))
		h.start()
		l.pass(15 * time.Second)
		if !l.holds(target, first) {
			l.fail("the link's target has lost its content")
		}
		dbtest.SQLite(t, target, "CREATE TABLE still_writable(a)")
		l.awaitProblems(health.KindDatabase)
		testenv.Must(t, os.Remove(h.path("shop")))
		l.await("the replica takes the link's place", func() bool { return l.isReplicated(second) })
	})
}
