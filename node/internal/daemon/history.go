package daemon

import (
	"cmp"
	"context"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/status"
)

// announceTerm waits until this new primary's databases are writable and queues the promote hook. It then adds
// three times to the cluster's record of this failover: when the databases became writable, when the application
// became ready, and when the first commit occurred.
//
// The stopped argument is when writes stopped on the previous primary. If it is not zero, announceTerm also
// records the length of the outage.
func (n *Node) announceTerm(ctx context.Context, r *role.Session, stopped time.Time) {
	began, wasFenced := time.Now(), false
	for _, f := range n.cluster.State().Failovers {
		if f.Epoch == uint64(r.Epoch) {
			n.metrics.CountPromotion(f.Cause)
			wasFenced = f.Was != "" && (f.Was != f.Node || !n.cluster.SoleVoter())
		}
	}
	if !n.databases.Await(ctx, n.roles.Opened) || ctx.Err() != nil {
		return
	}
	defer func(done <-chan struct{}) { <-done }(inBackground(func() { n.hooks.queuePromote(ctx, uint64(r.Epoch)) }))
	o := state.Opened{Epoch: uint64(r.Epoch), Opened: began}
	for _, d := range n.databases.All() {
		if at := d.OpenedAt.Load(); at != nil && at.After(o.Opened) {
			o.Opened = *at
		}
	}
	if !stopped.IsZero() {
		o.OutageMS = float64(o.Opened.Sub(stopped).Microseconds()) / 1000
	}
	if n.app.HasHealthURL() {
		o.Application = "awaited"
	}
	n.recordOpened(ctx, o)
	defer func(done <-chan struct{}) { <-done }(inBackground(func() { n.recordApplication(ctx, r, stopped, wasFenced) }))
	select {
	case <-r.First.Captured:
		n.recordOpened(ctx, state.Opened{Epoch: uint64(r.Epoch), Wrote: r.First.At})
	case <-ctx.Done():
	}
}

// recordApplication records when the application became ready for writes in the given term. If the databases were
// read-only before the term, and the first write requests fail, it withdraws that record until the application
// is known to work.
func (n *Node) recordApplication(ctx context.Context, r *role.Session, stopped time.Time, wasFenced bool) {
	if held := n.handover.PredecessorHalted.Swap(nil); held != nil && r.AfterSwitchover && held.Before(stopped) {
		stopped = *held
	}
	epoch := uint64(r.Epoch)
	waiting, stopWaiting := context.WithCancel(ctx)
	defer stopWaiting()
	var served time.Time
	recorded := inBackground(func() {
		if n.app.HasHealthURL() && n.app.AwaitServing(waiting, epoch) {
			served = time.Now()
			n.recordServed(ctx, epoch, stopped, served)
		}
	})
	if !wasFenced || !n.app.AwaitFailedWrites(r) {
		<-recorded
		return
	}
	stopWaiting()
	<-recorded
	n.recordOpened(ctx, state.Opened{Epoch: epoch, Application: "awaited"})
	recovered, falseAlarm := n.app.AwaitRecovery(r)
	if falseAlarm {
		recovered = cmp.Or(served, recovered)
	}
	if !recovered.IsZero() {
		n.recordServed(ctx, epoch, stopped, recovered)
	}
}

// recordServed records when the application became ready for writes in the given epoch.
func (n *Node) recordServed(ctx context.Context, epoch uint64, stopped, served time.Time) {
	o := state.Opened{Epoch: epoch, Application: "kept", Served: served}
	if n.app.StartedFor(epoch) {
		o.Application = "started"
	}
	if !stopped.IsZero() {
		o.ApplicationOutageMS = float64(o.Served.Sub(stopped).Microseconds()) / 1000
	}
	n.recordOpened(ctx, o)
}

func (n *Node) recordOpened(ctx context.Context, o state.Opened) {
	if err := n.cluster.RecordOpened(ctx, o); err != nil && ctx.Err() == nil {
		n.log.Warn("cannot record the failover in the history", "epoch", o.Epoch, "error", err)
	}
}

// reportQuarantined tells the cluster about commits that this node lost in a failover and saved in its
// quarantine directory. The cluster adds each report to the history of that failover. reportQuarantined retries
// failed reports and runs until ctx is done.
func (n *Node) reportQuarantined(ctx context.Context) error {
	reported := map[string]bool{}
	for {
		entries, _ := n.shared.Quarantine.List() // read errors are reported elsewhere
		for _, e := range entries {
			if reported[e.ID] || n.roles.Primary() == "" {
				continue
			}
			attemptCtx, cancel := context.WithTimeout(ctx, reportTimeout)
			err := n.cluster.RecordQuarantined(attemptCtx, state.Quarantined{
				ID: e.ID, Database: e.Database, Epoch: e.Epoch, Commits: e.Commits(), Exact: e.Exact, Found: e.Found,
			})
			cancel()
			if reported[e.ID] = err == nil; err != nil && ctx.Err() == nil {
				n.log.Debug("cannot report quarantined commits to the cluster", "id", e.ID, "error", err)
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-n.shared.Quarantined:
		case <-coalesce.After(housekeepingInterval):
		}
	}
}

// reportTimeout limits one attempt to report a quarantine entry to the cluster.
const reportTimeout = 5 * time.Second

// History implements [httpapi.Backend].
func (n *Node) History(context.Context) api.History {
	s, h := n.cluster.State(), api.History{Failovers: []api.Failover{}}
	for _, f := range s.Failovers {
		// The old primary's name is missing if that node was removed before the failover. NameOf may still find
		// the name in the record of another failover.
		f.WasName = cmp.Or(f.WasName, s.NameOf(f.Was))
		h.Failovers = append(h.Failovers, status.Failover(f))
	}
	for _, c := range s.TimingChanges {
		h.Timing = append(h.Timing, status.TimingChange(c))
	}
	return h
}
