package daemon

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// startLife starts a healthy cluster whose primary is the first host.
func startLife(t *testing.T, others ...Config) (*life, []*lifeHost) {
	testenv.Extended(t, "starts real nodes")
	l := newLife(t, time.Millisecond)
	l.addHost(Config{})
	for _, flags := range others {
		l.addHost(flags)
	}
	l.repair()
	return l, l.hosts
}

// After a power failure, the primary stays dead, the second host has lost its file, and the third only votes.
func TestCandidateFetchesFileFromVoterThatDeclines(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	t.Parallel()
	for _, voter := range []string{"up to date", "behind", "the last primary"} {
		virtualtest.RunSub(t, voter, func(t *testing.T) {
			l, h := startLife(t, Config{}, Config{NoPromote: true})
			source := h[2]
			switch voter {
			case "behind":
				source.crash(true)
				l.pass(3 * time.Second)
			case "the last primary":
				source = h[0]
			}
			l.step()
			for _, up := range l.where((*lifeHost).running) {
				up.crash(true)
			}
			l.loseFiles(h[1], l.databases...)
			source.cfg.NoPromote = true
			source.start()
			h[1].start()
			if l.checkLiveness(); l.primary != h[1] {
				l.fail("the primary is %v", l.primary)
			}
			l.repair()
			l.audit()
		})
	}
}

// The only voter with the newest commits declines, and its log starts after the candidate's position.
func TestCandidateCatchesUpBeyondTheLogOfVoterThatDeclines(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l, h := startLife(t, Config{}, Config{NoPromote: true})
		h[1].crash(true)
		l.pass(2 * time.Second)
		l.loseFiles(h[2], l.databases...)
		l.await("a new replica", func() bool { return l.hasData(h[2]) })
		h[0].crash(true)
		h[1].start()
		if l.checkLiveness(); l.primary != h[1] {
			l.fail("the primary is %v", l.primary)
		}
		l.repair()
		l.audit()
	})
}

func TestHopelessCandidatesBackOffAndSayWhy(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	t.Parallel()
	for name, third := range map[string]Config{"two candidates": {}, "one candidate": {NoPromote: true}} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			l, h := startLife(t, Config{}, third)
			for _, one := range h {
				one.crash(true)
			}
			for _, one := range h[1:] {
				l.loseFiles(one, l.databases...)
				one.start()
			}
			if l.pass(time.Minute); l.epoch > 22 {
				l.fail("%d epochs within a minute", l.epoch)
			}
			for _, one := range h[1:] {
				if note := one.node().Status(t.Context()).Voters.Note; !strings.Contains(note, "no node that answers has a copy") {
					l.fail("%s reports %q", one, note)
				}
			}
			l.repair()
			if err := h[2].node().cluster.ElectionError(); err != nil {
				l.fail("after the recovery: %v", err)
			}
			l.audit()
		})
	}
}

// Raft may elect a leader at any time, so only the lease keeps it from writing beside an isolated primary. The new
// leader also lacks a synced commit.
func TestEarlyElectionWaitsForLeaseAndCommits(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l, h := startLife(t, Config{}, Config{})
		l.pass(5 * time.Second)
		for app, from := l.databases[0], l.databases[0].last(); app.last() == from || app.last().id%3 != 2; {
			l.step() // until the next commit is one that the application syncs
		}
		l.cut(h[:1], h[1:2])
		l.pass((stepsPerUse + 1) * lifeStep)
		l.cut(h[:1], h[1:])
		l.cut(h[1:], h[:1])
		if _, err := h[1].node().cluster.Raft.Campaign(t.Context()); err != nil {
			t.Fatal(err)
		}
		l.pass(stepsPerUse * lifeStep)
		l.sync(l.databases[0], l.databases[0].last(), h[0].node()) // must not succeed
		l.checkLiveness()
		l.repair()
		l.audit()
	})
}

// The survivors elect one lasting primary, although the timing level has had no time to adapt.
func TestFailoverAfterLinksBecomeSlow(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l, h := startLife(t, Config{}, Config{})
		l.pass(5 * time.Second)
		l.roundTrip = 600 * time.Millisecond
		l.net.SetRoundTrip(h[1].ip, h[2].ip, l.roundTrip)
		h[0].crash(true)
		l.checkLiveness()
		l.checkCalm(30 * time.Second)
	})
}

// startPairWithArchive starts two distant hosts and a voting archive. The first host is primary.
func startPairWithArchive(t *testing.T) *life {
	testenv.Extended(t, "starts real nodes")
	l := newLife(t, 150*time.Millisecond)
	l.useArchive(true)
	for range 2 {
		l.addHost(Config{})
		l.repair()
	}
	return l
}

// The follower's last request to the store fails during a partition, after which it has no reason to send another.
func TestFollowerNoticesThatTheVotingStoreIsBack(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	virtualtest.Run(t, func(t *testing.T) {
		l := startPairWithArchive(t)
		primary, follower := l.hosts[:1], l.hosts[1:]
		failing := func() bool { return follower[0].node().cluster.ArchiveVote().Err != nil }
		l.pass(3 * time.Second)
		l.net.Cut(follower[0].ip, storeIP)
		l.cut(primary, follower)
		l.await("a failed request", failing)
		l.net.Heal()
		l.net.Cut(follower[0].ip, storeIP)
		l.pass(time.Minute)
		l.net.Heal()
		l.await("the follower reaches the store", func() bool { return !failing() })
	})
}

// There are four voters between a third host's promotion to voter and the archive's removal.
func TestHostDiesWhileThirdHostReplacesArchive(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	t.Parallel()
	for victim := range 3 {
		virtualtest.RunSub(t, fmt.Sprint("n", victim+1), func(t *testing.T) {
			l := startPairWithArchive(t)
			l.addHost(Config{})
			l.await("four voters", func() bool { return len(l.hosts[1].node().cluster.Voters()) == 4 })
			epoch := l.epoch
			l.hosts[victim].crash(true)
			l.await("a surviving primary", func() bool { return l.primary != nil && l.primary.running() })
			if l.checkLiveness(); victim > 0 && l.epoch != epoch {
				l.fail("the death of a follower has ended the term")
			}
			l.repair()
			l.audit()
		})
	}
}

func TestThirdHostReplacesArchiveWhileHostIsDown(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l := startPairWithArchive(t)
		l.hosts[1].crash(true)
		l.checkLiveness()
		l.addHost(Config{})
		l.checkCalm(20 * time.Second)
		if l.primary.node().cluster.ArchiveVote().Votes {
			l.fail("the archive votes beside three hosts")
		}
		l.hosts[0].crash(true)
		l.hosts[0].start()
		l.checkLiveness()
		l.repair()
		l.audit()
	})
}

// An open transaction defeats the first attempt to fence at the end of a term, so the node must try again.
func TestIsolatedPrimaryIsFencedAfterLongTransaction(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l, h := startLife(t, Config{}, Config{})
		db := l.connect(h[0].path("app"), "rw")
		defer db.Close()
		l.await("the write lock", func() bool { _, err := db.Exec("BEGIN IMMEDIATE"); return err == nil })
		l.cut(h[:1], h[1:])
		l.cut(h[1:], h[:1])
		l.checkLiveness()
		_, err := db.Exec("ROLLBACK")
		testenv.Must(t, err)
		l.readOnly = true // without a guard, the node needs a moment to get the lock
		l.pass(2 * time.Second)
		l.readOnly = false
		l.checkCalm(2 * time.Second)
	})
}

// The last primary has the only file, with a commit that it has not replicated. Gossip reports its return before the
// candidate can query it. If the candidate became primary without a file, the only file would be quarantined.
func TestCandidateWithoutFileWaitsUntilAllNodesRespond(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l, h := startLife(t, Config{}, Config{Witness: true})
		l.pass(5 * time.Second)
		l.cut(h[:1], h[1:2])
		l.cut(h[1:2], h[:1])
		l.pass(stepsPerUse * lifeStep)
		h[0].crash(true)
		l.loseFiles(h[1], l.databases...)
		candidate := h[1].node().cluster
		l.await("a failed candidacy", func() bool { return candidate.ElectionError() != nil })
		h[0].start()
		l.await("gossip through the witness", func() bool { return candidate.Alive(h[0].id) })
		l.pass(15 * time.Second)
		l.repair()
		l.audit()
	})
}

// With a second database, the candidate does not wait. The last primary returns and undoes its unreplicated commit.
func TestOnlyFileIsUsedAfterQuarantine(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l, h := startLife(t, Config{}, Config{Witness: true})
		l.createDatabase(h[0], "tenant")
		l.pass(5 * time.Second)
		l.cut(h[:1], h[1:])
		l.pass(stepsPerUse * lifeStep)
		h[0].crash(true)
		l.loseFiles(h[1], l.databases[0])
		l.await("a new primary", func() bool { return l.primary == h[1] })
		l.repair()
		l.audit()
	})
}

// The test is not parallel, because other tests close the deleted files of the whole process.
func TestEmbeddedNodeClosesDeletedDatabase(t *testing.T) {
	virtualtest.RunSub(t, "primary and follower", func(t *testing.T) {
		l, h := startLife(t, Config{})
		d, n := l.createDatabase(h[0], "tenant"), h[0].node()
		l.await("a replica", func() bool { return d.seen[h[1]] != nil })
		d.doomed = true
		l.await("the deletion", l.background(func(ctx context.Context) {
			if _, err := n.registrar.Delete(ctx, d.name); err != nil {
				t.Error(err)
			}
		}))
		l.audit()
	})
}

// A restarted primary serves its log before it is primary again, and before the log has its file's last commits.
func TestFormerPrimaryMakesNoReplicaCurrent(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	virtualtest.Run(t, func(t *testing.T) {
		l := startArchiving(t, true, Config{NoPromote: true})
		first, follower := l.hosts[0], l.hosts[1]
		first.crash(false)
		l.pass(10 * time.Second)
		first.start()
		l.catch(l.patience(), func() bool {
			lag := follower.node().Status(t.Context()).Databases[0].Unconfirmed
			promoted := first.node() != nil && first.node().roles.Session() != nil
			if !promoted && lag < 10*time.Second {
				l.fail("the follower's lag is %v, although there has been no primary for longer", lag)
			}
			return promoted
		})
	})
}

// Once the other host is back, the primary sends the store no request that would clear an earlier failure.
// The outages end while the last request is canceled.
func TestPrimaryNoticesThatTheVotingStoreIsBack(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	t.Parallel()
	for _, outage := range []time.Duration{8800 * time.Millisecond, 9 * time.Second, 9200 * time.Millisecond} {
		virtualtest.RunSub(t, outage.String(), func(t *testing.T) {
			l := startArchiving(t, true, Config{NoPromote: true})
			l.cut(l.hosts[:1], l.hosts[1:])
			l.pass(4 * time.Second)
			l.net.Cut(l.hosts[0].ip, storeIP)
			l.pass(outage)
			l.repair()
			l.pass(10 * time.Second)
			l.awaitProblems()
		})
	}
}
