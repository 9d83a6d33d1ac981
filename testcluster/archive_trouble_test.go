package testcluster_test

import (
	"fmt"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/s3server"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// TestArchiveServerInTrouble injects errors and delays into S3 requests. Commits must continue and reach
// the followers. If the faults block archiving, the status must report that. The archive must catch up once
// the server recovers.
func TestArchiveServerInTrouble(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "waits out store outages")
	a := newOnS3(t, time.Duration(pick(5, 9))*time.Minute, testcluster.Options{Args: calm})
	a.startAll()
	primary := a.primary()
	const commits = 150
	for _, tt := range []struct {
		name   string
		faults s3server.Faults
		says   string // Error text expected in the status; empty if none is expected.
		long   bool
	}{
		{"slow", s3server.Faults{Delay: 2 * time.Second}, "", true},
		{"500 and 503 at random", s3server.Faults{Answers: []s3server.Answer{s3server.InternalError, s3server.SlowDown}, Rate: 0.5}, "", false},
		{"expired credentials", s3server.Faults{Answers: []s3server.Answer{s3server.ExpiredToken}, Rate: 1}, "ExpiredToken", true},
		{"full", s3server.Faults{Answers: []s3server.Answer{s3server.Full}, Rate: 1, OnlyWrites: true}, "InsufficientStorage", true},
		{"over its quota", s3server.Faults{Answers: []s3server.Answer{s3server.OverQuota}, Rate: 1, OnlyWrites: true}, "QuotaExceeded", false},
		{"500 always", s3server.Faults{Answers: []s3server.Answer{s3server.InternalError}, Rate: 1}, "InternalError", true},
		{"answers are lost", s3server.Faults{Lost: 0.5}, "", true},
		{"silent", s3server.Faults{Hang: true}, "", true},
	} {
		if tt.long && !long() {
			continue
		}
		t.Run(tt.name, func(t *testing.T) {
			a := a.forSubtest(t)
			archived := a.waitArchived(primary)
			a.proxy.Set(tt.faults)
			bank := a.writer(primary, "bank", "--rate", "100", "--count", fmt.Sprint(commits))
			if r := a.waitReport(bank, "all commits", func(r app.Report) bool { return r.Done }); r.Busy > 0 {
				t.Errorf("the database was locked for %d commits", r.Busy)
			}
			a.waitReplicated(primary)
			switch {
			case tt.says != "":
				a.waitArchiveState(primary, "failing", tt.says)
			case tt.faults.Hang:
				a.waitArchiveState(primary, "lagging", "")
			default: // Archiving must continue despite the faults.
				_, err := primary.WaitFor(a.ctx, "more in the archive than "+archived, func(s testcluster.Status) bool {
					return s.Archived(testcluster.DatabaseName).TXID > archived
				})
				testenv.Must(a.t, err)
			}
			// If uploads were failing, the status must show all of the writer's commits as waiting to be
			// archived.
			if s := a.status(primary).Archived(testcluster.DatabaseName); tt.says != "" && (s.Backlog < commits || s.BacklogBytes == 0 || s.BacklogSeconds == 0) {
				t.Errorf("the backlog does not show: %+v", s)
			}
			a.proxy.Set(s3server.Faults{})
			a.finish(bank)
			a.checkArchive(primary)
			a.waitArchiveState(primary, "ok", "")
		})
	}
}

// forSubtest returns a copy of the fixture that reports failures to the subtest t.
func (a *onS3) forSubtest(t *testing.T) *onS3 {
	sub, archived, world := *a, *a.archived, *a.world
	world.t = t
	archived.world, sub.archived = &world, &archived
	// Copy the bookkeeping about test writers back to the parent, so that later subtests know about this
	// subtest's commits.
	t.Cleanup(func() { a.records, a.workers = world.records, world.workers })
	return &sub
}

// waitReplicated waits until all followers have every commit made on primary before the call.
func (w *world) waitReplicated(primary *testcluster.Node) {
	w.t.Helper()
	synced := w.mustSync(primary, 10*time.Second, 200)
	for _, n := range w.Nodes {
		if n == primary {
			continue
		}
		_, err := n.WaitFor(w.ctx, "commit "+synced.TXID, func(s testcluster.Status) bool {
			return testcluster.IsFollowing(s) && s.Database(testcluster.DatabaseName).TXID >= synced.TXID
		})
		testenv.Must(w.t, err)
	}
}

// waitArchiveState waits until n reports the given archive state with an error that contains wantErr.
func (a *onS3) waitArchiveState(n *testcluster.Node, state, wantErr string) {
	a.t.Helper()
	_, err := n.WaitFor(a.ctx, "an archive that is "+state+" "+wantErr, func(s testcluster.Status) bool {
		return s.Archive.State == state && strings.Contains(s.Archived(testcluster.DatabaseName).Error, wantErr)
	})
	testenv.Must(a.t, err)
}

// TestFailoverWithoutArchiveServer checks that the archive catches up after a failover during an S3 outage. The
// test kills the primary while the S3 server is down. Once the server is back, the new primary must archive its
// own commits and those it received from the old primary.
func TestFailoverWithoutArchiveServer(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "waits out store outages")
	newOnBareS3(t).failOverWithoutServer(t)
}

// newOnBareS3 creates a cluster that archives to S3 without a proxy.
func newOnBareS3(t *testing.T) *onS3 {
	w := newWorld(t, 4*time.Minute, testcluster.Options{Args: calm})
	a := &onS3{server: startS3(w)}
	a.archived = w.archiveTo(s3server.URL(a.server.Endpoint(), prefix), a.server.DataDir())
	a.directEndpoint = a.server.Endpoint()
	return a
}

func (a *onS3) failOverWithoutServer(t *testing.T) {
	a.startAll()
	banks := a.startBanks(50)
	old := a.ready(banks)
	testenv.Must(a.t, a.server.Kill())
	a.waitMore(banks[old], 50)
	a.waitArchiveState(old, "failing", "connection refused")
	since := app.Clock()
	old.Kill()
	heir, _ := a.takeover(banks, old, since)
	a.waitMore(banks[heir], 30)
	a.finishAll(banks)
	testenv.Must(a.t, a.server.Restart(a.ctx))
	a.checkArchive(a.primary())
	testenv.Must(a.t, a.StartNode(old))
	t.Logf("%+v", a.verify())
}

// TestArchiveServerAwayLongerThanTheLog checks that archiving resumes after a long S3 outage. The outage lasts
// until the node's transaction log exceeds --log-bytes and drops commits that are not yet archived. The test
// then uses a dropped commit as the target of "restore --or-before". The result must be the last state archived
// before the outage.
func TestArchiveServerAwayLongerThanTheLog(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "waits out store outages")
	const bound = 4 << 20
	w := newWorld(t, 3*time.Minute, testcluster.Options{Size: 1, Args: append([]string{"--log-bytes", fmt.Sprint(bound)}, calm...)})
	a := &onS3{server: startS3(w)}
	a.archived = w.archiveTo(s3server.URL(a.server.Endpoint(), prefix), a.server.DataDir())
	a.directEndpoint = a.server.Endpoint()
	n := a.startFirst()
	bank := a.writer(n, "bank", "--count", "100")
	_, err := bank.Wait()
	testenv.Must(a.t, err)
	before := a.checkArchive(n)
	testenv.Must(a.t, a.server.Kill())
	mixed := a.writer(n, "mixed", "--rate", "100", "--blob", fmt.Sprint(1<<20))
	_, err = n.WaitFor(a.ctx, "lost commits in the log", func(s testcluster.Status) bool {
		lost, err := metric(a.ctx, n, "lsnode_log_early_dropped_commits_total")
		return err == nil && lost > 0
	})
	testenv.Must(a.t, err)
	a.waitMore(mixed, 50)
	testenv.Must(a.t, a.server.Restart(a.ctx))
	a.finish(mixed)
	after := a.checkArchive(n)
	first, err := strconv.ParseUint(before.TXID, 16, 64)
	testenv.Must(a.t, err)
	// The commit first+1 is the first one made during the S3 outage. The node's log overflowed and dropped it
	// before it was archived. A restore with --or-before must therefore return the state from before the
	// outage.
	again, err := a.restore(a.direct(), "--or-before", "--txid", fmt.Sprint(first+1))
	if err != nil || again.TXID != before.TXID || again.Checksum != before.Checksum {
		t.Errorf("restored to %d: %+v, %v; what was archived before is %+v, then %+v", first+1, again, err, before, after)
	}
}

// TestArchiveServerIgnoresConditions uses an S3 server that accepts conditional writes but ignores the
// conditions. With a new archive, the node must exit with an error. With an existing archive, it must keep
// running, report the error and leave the archive unchanged.
func TestArchiveServerIgnoresConditions(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "waits out store outages")
	a := newOnS3(t, 90*time.Second, testcluster.Options{Size: 1, Args: calm})
	n := a.Nodes[0]
	a.proxy.Set(s3server.Faults{Unconditional: true})
	if output := a.refusedStart(n); !strings.Contains(output, store.ErrUnconditional.Error()) {
		t.Errorf("it does not say why it ends: %s", output)
	}
	a.proxy.Set(s3server.Faults{})
	a.startFirst()
	commit := func() {
		bank := a.writer(n, "bank", "--count", "50")
		_, err := bank.Wait()
		testenv.Must(a.t, err)
	}
	commit()
	a.checkArchive(n)
	testenv.Must(a.t, n.Terminate(20*time.Second))

	a.proxy.Set(s3server.Faults{Unconditional: true})
	objects := a.hashObjects()
	testenv.Must(a.t, a.StartNode(n))
	_, err := n.WaitFor(a.ctx, "a primary", testcluster.IsPrimary)
	testenv.Must(a.t, err)
	commit()
	a.waitArchiveState(n, "failing", store.ErrUnconditional.Error())
	if err := n.Terminate(20 * time.Second); err == nil {
		t.Error("it ends as if the archive had all")
	}
	if a.hashObjects() != objects {
		t.Error("it has written to the archive")
	}
	a.proxy.Set(s3server.Faults{})
	testenv.Must(a.t, a.StartNode(n))
	a.checkArchive(a.primary())
}

// TestTwoClustersOneArchive checks that only one cluster can own an archive. It starts two clusters
// concurrently on the same archive. One must become the owner. The other must exit and log the flags that
// resolve the conflict. When the losing cluster is started again, it must exit in the same way without writing
// to the archive.
func TestTwoClustersOneArchive(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "starts a cluster for a less common case")
	newOnS3(t, 90*time.Second, testcluster.Options{Args: calm}).raceForArchive(t)
}

func (a *onS3) raceForArchive(t *testing.T) {
	first, second := a.Nodes[0], a.Nodes[1]
	second.Peers, second.TokenFile = nil, ""
	own := a.startProxy(a.world)
	at := slices.Index(second.Args, a.url)
	second.Args[at] = strings.Replace(a.url, url.QueryEscape(a.proxy.Endpoint()), url.QueryEscape(own.Endpoint()), 1)
	own.Set(a.filter)

	// Start both clusters concurrently, while the archive has no owner.
	testenv.Must(a.t, a.StartNode(first))
	testenv.Must(a.t, a.StartNode(second))
	testenv.Must(a.t, app.Prepare(second.DB(testcluster.DatabaseName), 200))
	var winner, loser *testcluster.Node
	for _, n := range []*testcluster.Node{first, second} {
		switch _, err := n.WaitFor(a.ctx, "a primary", testcluster.IsPrimary); {
		case err == nil && winner == nil:
			winner = n
		case err != nil && !n.Running() && loser == nil:
			loser = n
		default:
			t.Fatalf("%s has the archive, %s has not, and %s: %v", winner, loser, n, err)
		}
	}
	t.Logf("%s was first", winner)
	a.checkNamesOwner(loser, winner)

	// Of the two clusters that competed for the archive, one won and the other exited. Start the loser again
	// while the winner is archiving new commits.
	bank := a.writer(winner, "bank", "--rate", "100")
	a.waitMore(bank, 100)
	a.destroy(loser) // Delete the node's files, so that it starts as a new cluster.
	testenv.Must(a.t, os.Remove(loser.LogFile))
	through := map[*testcluster.Node]*s3server.Proxy{first: a.proxy, second: own}[loser]
	through.Reset()
	testenv.Must(a.t, a.StartNode(loser))
	if err := loser.WaitExit(a.ctx); err == nil || a.ctx.Err() != nil {
		t.Fatalf("%s ended with %v", loser.Name, err)
	}
	a.checkNamesOwner(loser, winner)
	for kind, n := range through.Counts() {
		if kind != "GET" && kind != "HEAD" && kind != "LIST" && n.Requests > 0 {
			t.Errorf("%s has made %d %s requests", loser.Name, n.Requests, kind)
		}
	}
	if through.Counts()["GET"].Requests == 0 {
		t.Error("it has not looked at all")
	}
	a.finish(bank)
	a.checkArchive(winner)
}

// checkNamesOwner checks that the log of n, which has exited, names the cluster that owns the archive and
// the flags that resolve the conflict.
func (a *onS3) checkNamesOwner(n, owner *testcluster.Node) {
	a.t.Helper()
	output := n.LogTail(4 << 10)
	for _, words := range []string{a.status(owner).Cluster, "its own archive", "--token-file"} {
		if !strings.Contains(output, words) {
			a.t.Errorf("%s does not say %q: %s", n.Name, words, output)
		}
	}
}
