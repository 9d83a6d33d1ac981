package daemon

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/alerttest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// problems returns the result of one poll of "lsnode health --cluster" on a running host.
func (l *life) problems(h *lifeHost) (found []api.Finding) {
	n := h.node()
	l.await("the problems of "+h.cfg.Name, l.background(func(ctx context.Context) {
		found = n.overviews.ClusterStatus(ctx, 5*time.Second).Problems
	}))
	return found
}

// awaitProblems waits until all running voters report the same problems, with exactly the given kinds.
func (l *life) awaitProblems(kinds ...string) {
	l.t.Helper()
	l.await(fmt.Sprint("all voters report problems of the kinds ", kinds), func() bool {
		var first []api.Finding
		for _, h := range l.where(func(h *lifeHost) bool { return h.node() != nil && !h.cfg.Nonvoter }) {
			found := l.problems(h)
			if first == nil {
				first = found
			}
			if !slices.Equal(found, first) || !slices.EqualFunc(found, kinds, func(f api.Finding, kind string) bool { return f.Kind == kind }) {
				fmt.Fprintf(&l.log, "==== %s reports %+v\n", h, found)
				return false
			}
		}
		return true
	})
}

// checkHealthPasses checks that a settled cluster has no problems, except for commits that are really in quarantine,
// stranded or lost.
func (l *life) checkHealthPasses() {
	l.await("the health check passes", func() bool {
		found := l.problems(l.primary)
		fmt.Fprintf(&l.log, "==== problems: %+v\n", found)
		return !slices.ContainsFunc(found, func(f api.Finding) bool {
			if l.reportsPowerFailure(f) || l.reportsStranded(f) {
				return false
			}
			return f.Kind != health.KindQuarantine || !slices.ContainsFunc(l.hosts, func(h *lifeHost) bool {
				if h.cfg.Name != f.Node || h.node() == nil {
					return false
				}
				entries, _ := h.node().shared.Quarantine.List()
				return len(entries) > 0
			})
		})
	})
}

// reportsPowerFailure reports whether a problem is about commits that a sole voter has really lost in a power failure.
func (l *life) reportsPowerFailure(f api.Finding) bool {
	return strings.Contains(f.Message, "may have lost commits") && slices.ContainsFunc(l.databases, func(d *lifeDatabase) bool {
		return slices.ContainsFunc(d.commits, func(c *lifeCommit) bool { return c.destroyed && c.host.cfg.Name == f.Node })
	})
}

// reportsStranded reports whether a problem is about a tenant that its node has created and the cluster has not adopted.
func (l *life) reportsStranded(f api.Finding) bool {
	return strings.Contains(f.Message, "only on this node") && slices.ContainsFunc(l.databases, func(d *lifeDatabase) bool {
		return !d.commits[0].safe.Load() && strings.HasPrefix(f.Message, d.name+" on "+d.commits[0].host.cfg.Name+" ")
	})
}

// checkStoppedBackupsReported checks that the health check fails on every host if the archive has lacked a commit for
// 20 seconds without advancing. It reports whether that was the case.
func (l *life) checkStoppedBackupsReported() (stopped bool) {
	if l.archive == nil || l.primary == nil {
		return false
	}
	app := l.databases[0]
	archived := l.checkArchive(app)
	for range 10 {
		if archived == app.last() {
			return false
		}
		if l.pass(2 * time.Second); l.checkArchive(app) != archived {
			return false
		}
	}
	for _, h := range l.members() {
		if h.running() && h.node() != nil && !slices.ContainsFunc(l.problems(h), mayStopBackups) && l.checkArchive(app) == archived {
			l.fail("backups have stopped, but %s reports no such problem", h)
		}
	}
	return true
}

// mayStopBackups excludes the quarantine, which outlasts faults and would hide a missing problem.
func mayStopBackups(f api.Finding) bool { return f.Kind != health.KindQuarantine }

// stopBackups breaks the store of a settled and idle cluster, so that no other problem can make the health check fail.
func (l *randomLife) stopBackups() {
	if l.archive == nil {
		return
	}
	fault := draw(l.rand, store.Fault{Err: store.ErrDenied}, store.Fault{Err: io.ErrUnexpectedEOF}, store.Fault{Delay: time.Hour})
	fault.Kind = store.KindPut // the oracle still reads
	l.note("the store fails: %+v", fault)
	l.archive.Inject(fault)
	l.storeBroken = true
	l.readOnly = false
	l.await("a commit", func() bool { return l.primary != nil && l.use(l.databases[0], l.primary) })
	l.readOnly = true
	if !l.checkStoppedBackupsReported() {
		l.fail("the oracle does not notice that backups have stopped")
	}
}

// scrape returns a node's metrics, or "" if n is nil.
func scrape(n *Node) string {
	response := httptest.NewRecorder()
	if n != nil {
		n.metrics.Handler().ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	}
	return response.Body.String()
}

// startArchiving starts a healthy cluster with an archive, whose primary is the first host.
func startArchiving(t *testing.T, votes bool, others ...Config) *life {
	testenv.Extended(t, "starts real nodes")
	l := newLife(t, time.Millisecond)
	l.useArchive(votes)
	l.addHost(Config{})
	l.repair()
	for _, flags := range others {
		l.addHost(flags)
	}
	l.repair()
	l.awaitProblems()
	return l
}

// A healthy cluster logs no warning, fires no alert and has only transient problems, also during a rolling restart in
// which each primary is the next to stop.
func TestRollingRestartRaisesNoAlarm(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	t.Parallel()
	for name, others := range map[string][]Config{
		"one node": nil, "three": {{}, {}}, "witness": {{}, {Witness: true}}, "voting archive": {{}},
		"read replicas": {{Nonvoter: true}, {Nonvoter: true}}, "tenants": {{}, {}}, "five": {{}, {}, {}, {}},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "three" {
				testenv.Extended(t, "restarts many nodes")
			}
			var r *alerttest.Recording
			virtualtest.Run(t, func(t *testing.T) { r = restartAll(t, name == "voting archive", name == "tenants", others) })
			if r != nil && !testenv.Quick() {
				r.CheckSilent(t, "LsnodeNoGuard") // these nodes have none; package testcluster covers it
			}
		})
	}
}

// restartAll starts a cluster and restarts each host. It fails on a warning or a lasting problem, and returns the metrics.
func restartAll(t *testing.T, votes, tenants bool, others []Config) *alerttest.Recording {
	l := &recordedLife{life: startArchiving(t, votes, others...)}
	l.record()
	record := l.afterStep
	l.afterStep = func() {
		record()
		for _, h := range l.where(func(h *lifeHost) bool { return h.node() != nil }) {
			for _, p := range h.node().Status(t.Context()).Problems {
				if !p.Transient {
					l.fail("%s reports %+v", h, p)
				}
			}
		}
	}
	for left := slices.Clone(l.hosts); len(left) > 0; {
		if tenants {
			l.await("a new tenant", l.createDatabase(l.primary, fmt.Sprint("tenant", len(left))).live)
		}
		next := max(0, slices.Index(left, l.primary))
		left[next].terminate()
		left[next].awaitExit()
		l.pass(8 * time.Second)
		left = slices.Delete(left, next, next+1)
		l.repair()
		l.awaitProblems()
	}
	for _, h := range l.hosts { // The alerts see the last values for minutes, and the last node has only just started.
		l.await(h.cfg.Name+" knows the archive's state", func() bool {
			return !strings.Contains(scrape(h.node()), `state="unknown"} 1`)
		})
	}
	l.pass(2 * time.Second)
	l.log.mu.Lock()
	text := l.log.text.String()
	l.log.mu.Unlock()
	for line := range strings.Lines(text) {
		if strings.Contains(line, "NO BACKUP FOUND") { // A first start with a given token may be a failed recovery.
			continue
		}
		if strings.Contains(line, "level=WARN") || strings.Contains(line, "level=ERROR") {
			t.Errorf("logged %s", line)
		}
	}
	return l.recording
}

// With a dead voter and a store that rejects the keys, all voters report both problems until they are fixed.
func TestHealthReportsDeadVoterAndRejectedKeys(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l := startArchiving(t, false, Config{}, Config{})
		l.hosts[2].crash(true)
		l.archive.Inject(store.Fault{Kind: store.KindPut, Err: store.ErrDenied})
		l.awaitProblems(health.KindNode, health.KindArchive)
		l.archive.Inject()
		l.repair()
		l.awaitProblems()
	})
}

// A deleted cluster.json is reported within about a minute during writes, and otherwise by the next check of a database.
func TestDeletedOwnerRecordIsReported(t *testing.T) {
	t.Parallel()
	for name, limit := range map[string]time.Duration{"busy": 65 * time.Second, "idle": 61 * time.Minute} {
		if name == "idle" && !testenv.Long() {
			continue
		}
		virtualtest.RunSub(t, name, func(t *testing.T) {
			l := startArchiving(t, false)
			if l.readOnly = name == "idle"; l.readOnly {
				time.Sleep(10 * time.Minute) // for the last compactions
			}
			testenv.Must(t, l.archive.Delete(t.Context(), layout.ClusterKey))
			for deleted := time.Now(); l.primary.node().Status(t.Context()).Archive.State != api.ArchiveFailing; time.Sleep(2 * time.Second) {
				if l.use(l.databases[0], l.primary); time.Since(deleted) > limit {
					l.fail("the archive is not failing after %v", limit)
				}
			}
			l.awaitProblems(health.KindArchive)
		})
	}
}

// A test restore that finds damage is a problem until a new snapshot has replaced the damaged one.
func TestFailedTestRestoreIsReported(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l := startArchiving(t, false)
		for _, key := range slices.DeleteFunc(l.archive.Keys(), func(key string) bool { return !strings.HasSuffix(key, ".ltx") }) {
			r, o, err := l.archive.Get(t.Context(), key, 0, -1)
			testenv.Must(t, err)
			content, err := io.ReadAll(r)
			testenv.Must(t, err)
			content[len(content)/2] ^= 1
			testenv.Must(t, l.archive.Delete(t.Context(), key))
			testenv.Must(t, l.archive.Put(t.Context(), key, store.Bytes(content), o.Meta))
		}
		n := l.primary.node()
		_, err := n.archives().Test(t.Context(), "app")
		found := n.Status(t.Context()).Problems
		if len(found) != 1 || found[0].Transient || !strings.Contains(found[0].Message, "test restore of app failed") {
			l.fail("the test restore returned %v, and the problems are %+v", err, found)
		}
		l.awaitProblems()
	})
}

// A witness counts the time without a primary from the primary's loss, also if no client has requested its status.
func TestWitnessDoesNotAdviseRecoveryEarly(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l := startArchiving(t, false, Config{}, Config{Witness: true})
		witness := l.hosts[2].node()
		time.Sleep(2 * health.RecoverAfter)
		l.hosts[0].crash(true)
		l.hosts[1].crash(true)
		l.await("the witness knows no primary", func() bool { return witness.roles.Primary() == "" })
		if since := witness.roles.WithoutPrimary(); since >= health.RecoverAfter {
			l.fail("the witness has had no primary for %v", since)
		}
	})
}

// Raft announces a new member sooner than gossip does.
func TestJoiningHostIsNotReportedAsDown(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l, h := startLife(t, Config{}, Config{})
		l.pass(11 * time.Second)
		l.addHost(Config{})
		for range 100 {
			time.Sleep(2 * time.Millisecond)
			for _, p := range h[1].node().Status(t.Context()).Problems {
				if p.Kind == health.KindNode {
					l.fail("%s reports %+v", h[1], p)
				}
			}
		}
	})
}
