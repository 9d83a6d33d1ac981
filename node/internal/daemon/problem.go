package daemon

import (
	"context"
	"errors"
	"time"

	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
	"github.com/lsnode/lsnode/node/api"
)

const (
	// problemInterval is how often a node checks whether it has a problem.
	problemInterval = 2 * time.Second
	// problemLag is the lag from which a read replica reports [api.ProblemLagging]. The alert LsnodeLag uses the
	// same limit.
	problemLag = 10 * time.Second
)

// announceProblems publishes this node's problem by gossip until ctx is done. Every node can thus pick
// out the few replicas that need attention without querying them all. It also polls for locked-out applications.
func (r *readiness) announceProblems(ctx context.Context) error {
	var stalls health.StallDetector
	for backoff.Until(ctx, coalesce.After(problemInterval)) {
		r.shared.StaleIndexes.Poll(func(name string) bool { return r.databases.Known(name) != nil })
		if r.cfg.Nonvoter {
			r.cluster.AnnounceProblem(string(r.replicaProblem()))
		} else {
			r.cluster.AnnounceProblem(string(r.hostProblem(&stalls)))
		}
	}
	return nil
}

// hostProblem samples the databases of a node that is not a read replica, and updates [readiness.stalledDatabases]. It returns
// a problem if a follower has stalled or keeps failing, because a sync then cannot count on this node.
func (r *readiness) hostProblem(stalls *health.StallDetector) api.Problem {
	var stalled []string
	defer func() { r.stalled.Store(&stalled) }()
	if r.awaitsVolume() && r.roles.Session() == nil { // also without a primary; see yieldsForVolume
		return api.ProblemNotReady
	}
	switch r.roles.Primary() {
	case "": // The time without a primary neither counts as a stall nor ends one.
		return ""
	case r.cluster.Self():
		stalled = stalls.Observe(r.captureBacklogs(), problemInterval)
		return ""
	}
	behind, failing := r.backlogs(time.Now())
	stalled = stalls.Observe(behind, problemInterval)
	if failing || len(stalled) > 0 {
		return api.ProblemNotReady
	}
	return ""
}

// backlogs returns the cluster's databases that are behind on this follower, and whether one of them keeps failing.
func (r *readiness) backlogs(now time.Time) (all []health.Backlog, failing bool) {
	for _, name := range r.cfg.Taken(r.cluster.State().Databases) {
		d := r.databases.Known(name)
		if d == nil {
			all = append(all, health.Backlog{Name: name, Preparing: true})
			continue
		}
		b, behind := d.Backlog(now)
		if !behind {
			continue
		}
		failed := d.Progress.Status(name, d.Path, now).Error != ""
		if d.Stalled() { // An attempt that is still running may succeed, but it has to show progress.
			b.DiskWork, failing = 0, failing || failed
		}
		if !failed || d.HasFailed() { // otherwise no source has the database, which is not this node's fault
			all = append(all, b)
		}
	}
	if session := r.follower.FollowerSession(); session != nil {
		for _, name := range session.MissingFrom(r.cluster.State()) {
			all = append(all, health.Backlog{Name: name})
		}
	}
	return all, failing
}

// captureBacklogs returns the databases in which this primary has commits that it has not captured.
func (r *readiness) captureBacklogs() (all []health.Backlog) {
	for _, d := range r.databases.All() {
		if b, behind := d.CaptureBacklog(); behind {
			all = append(all, b)
		}
	}
	return all
}

// stalledDatabases returns the databases that were behind and made no progress at the last sample.
func (r *readiness) stalledDatabases() []string {
	if names := r.stalled.Load(); names != nil {
		return *names
	}
	return nil
}

// replicaProblem returns the most fundamental reason why this read replica does not serve current data, or "".
func (r *readiness) replicaProblem() api.Problem {
	if r.cluster.NoInbound() {
		return api.ProblemUnreachable
	}
	all, notCreated := r.conditions()
	// A database that the application has not created yet is not this replica's problem.
	if !readyOrUnmade(r.ready(all, notCreated)) {
		return api.ProblemNotReady
	}
	if err := health.Current(r.withStrayFiles(all), problemLag); err != nil && !errors.Is(err, health.ErrLagUnknown) {
		return api.ProblemLagging
	}
	return ""
}
