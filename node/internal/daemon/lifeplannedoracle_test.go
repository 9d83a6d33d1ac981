package daemon

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/node/internal/handover"
)

// maxPause is how long a planned change may interrupt writes.
const maxPause = time.Second

// run returns the record of a host's current or last process.
func (l *plannedLife) run(h *lifeHost) *plannedRun {
	if run := l.runs[h]; h.process != nil && (run == nil || run.lifeProcess != h.process) {
		l.runs[h] = &plannedRun{lifeProcess: h.process}
	}
	return l.runs[h]
}

// observe runs after each step. It adds load, and checks the pauses and the exits.
func (l *plannedLife) observe() {
	if time.Now().After(l.txnUntil) {
		l.closeTransaction()
	}
	if l.storeHangs || l.lostRequests.Load() > 0 || l.endTxn != nil || l.lacksCopies() {
		l.hindered = time.Now()
	}
	for _, h := range l.hosts {
		run := l.run(h)
		if run == nil {
			l.fail("%s has failed to start", h)
		}
		if n := h.node(); n != nil {
			l.observeNode(run, n)
		}
		if !run.exited && !run.signalled.IsZero() {
			l.checkExit(run)
		}
	}
	if l.term != l.promoted && l.primary != nil {
		l.promoted = l.term
		if at := l.run(l.primary).signalled; !at.IsZero() && time.Since(at) > maxPause && len(l.voters) > 1 {
			l.fail("%s was promoted %v after its signal", l.primary, time.Since(at))
		}
	}
	if app := l.databases[0]; app.live() && !l.readOnly {
		if l.steps%stepsPerUse != 0 && (l.steps%2 == 0 || time.Since(l.writtenAt) > 2*lifeStep) {
			l.useEverywhere(app)
		}
		l.checkPause(app)
	}
}

func (l *plannedLife) observeNode(run *plannedRun, n *Node) {
	if !run.filtered {
		run.filtered = true
		l.filter(n)
	}
	l.lease = n.cluster.Timing().Lease
	app, h := l.databases[0], run.host
	current := h.cfg.Witness || app.seen[h] != nil && app.seen[h].id >= app.last().id-2
	if l.lags(h.id) {
		run.since = time.Time{}
	} else if run.since.IsZero() && current && n.cluster.Role() != cluster.RoleFenced && n.roles.Primary() != "" {
		run.since = time.Now()
	}
}

// mustServeReads reports whether a process's replicas are certainly within --max-lag. It judges by the commits that the
// oracle has read from the host's files, so that it does not excuse a node that wrongly considers a replica old.
func (l *plannedLife) mustServeReads(run *plannedRun) bool {
	lacksReplica := func(d *lifeDatabase) bool { return d.live() && d.seen[run.host] == nil }
	newest := l.databases[0].seen[run.host]
	if newest == nil || run.since.IsZero() || slices.ContainsFunc(l.databases, lacksReplica) {
		return false
	}
	receivedLive := newest.at.Sub(run.since) > settleTime
	return receivedLive && time.Since(newest.at) < defaultMaxLag-settleTime
}

// steady returns the voting hosts that keep running and have kept up with the primary for a moment.
func (l *plannedLife) steady() []*lifeHost {
	return l.where(func(h *lifeHost) bool {
		since := l.run(h).since
		return h.running() && !h.leaving && slices.Contains(l.voters, h.id) && !since.IsZero() && time.Since(since) > time.Second
	})
}

// lacksCopies reports whether a commit may be unable to reach a quorum although the primary keeps its lease.
func (l *plannedLife) lacksCopies() bool {
	lagging := l.where(func(h *lifeHost) bool {
		return h.process != nil && !h.cfg.Witness && l.run(h).since.IsZero() && slices.Contains(l.voters, h.id)
	})
	off := l.where(func(h *lifeHost) bool { return h.process == nil && !h.cfg.Witness })
	return len(lagging) > 0 || len(off) > 0 && len(l.where(isWitness)) > 0
}

func (l *plannedLife) checkPause(app *lifeDatabase) {
	steady := l.steady()
	votes := len(steady)
	if slices.ContainsFunc(l.voters, archivevoter.Is) && time.Since(l.hindered) > 10*time.Second {
		votes++
	}
	switch pause := time.Since(l.writtenAt); {
	case 2*votes <= len(l.voters) || !slices.ContainsFunc(steady, (*lifeHost).promotable):
		l.writtenAt = time.Time{}
	case app.last() != l.written:
		l.writtenAt = time.Now()
	case !l.writtenAt.IsZero() && pause > maxPause+lifeStep:
		l.fail("no write for %v, although %v kept running", pause, steady)
	}
	l.written = app.last()
}

// logShutdowns logs the stacks of the goroutines that stop a node.
func (l *plannedLife) logShutdowns() {
	stacks := make([]byte, 16<<20)
	for stack := range strings.SplitSeq(string(stacks[:runtime.Stack(stacks, true)]), "\n\n") {
		if strings.Contains(stack, "handover.shutdown.run") || strings.Contains(stack, "node.(*Node).close") {
			fmt.Fprintln(&l.log, stack)
		}
	}
}

func (l *plannedLife) checkExit(run *plannedRun) {
	h, took, limit := run.host, time.Since(run.signalled), 2*l.lease+lifeStep
	if slices.Equal(l.voters, []string{h.id}) {
		run.covered = run.lastAtSignal
	}
	if len(l.steady())*2 <= len(l.voters) { // the last commits must be archived
		limit += archiveTime
	}
	if run.slow {
		limit += downloadTime
	}
	if run.held {
		limit += holdTime
	}
	// The archiver may back off for a while after the store has returned.
	hindered := l.hindered.After(run.signalled.Add(-2 * l.lease))
	if hindered {
		limit = handover.KillTimeout
	}
	if took > limit {
		l.logShutdowns()
		l.fail("%s has not exited %v after its signal", h, took)
	}
	if run.exited = h.process == nil; !run.exited {
		return
	}
	if run.powerOff {
		run.PowerOff()
	}
	if run.err == nil {
		return
	}
	if l.hindered.IsZero() && h.id != "" && run.filtered {
		l.fail("nothing hindered %s, but it exited with: %v", h, run.err)
	}
	for _, d := range l.databases {
		for _, c := range d.commits {
			l.excused[c] = l.excused[c] || c.host == h
		}
	}
}
