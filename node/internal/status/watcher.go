package status

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/internal/core/archiving"
	"github.com/lsnode/lsnode/internal/core/events"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
	"github.com/lsnode/lsnode/node/api"
)

// Watcher observes the cluster and emits an event for each change. Set all fields before calling Run.
type Watcher struct {
	Cluster   *cluster.Cluster
	Archives  *archiving.Current
	Events    *events.Log
	Logger    *slog.Logger                  // receives warnings of dead voters and failovers
	Guard     func() api.Guard              // returns the status of this node's guard process
	OnPrimary func(id string, epoch uint64) // called when a new primary is observed
}

const (
	// pollInterval is how often to check state whose changes the cluster does not signal.
	pollInterval = time.Second
	// archivePollInterval is how often to check the state of the archive.
	archivePollInterval = 5 * time.Second
	// commitInterval is the minimum time between two commit events of a database.
	commitInterval = 250 * time.Millisecond
	// commitSleepFactor limits the time spent on producing commit events to about a tenth of one CPU. After
	// each pass over the changed databases, DirtySet.Run sleeps at least this many times as long as the pass
	// took.
	commitSleepFactor = 10
)

// observe returns a snapshot of the cluster. Computing the archive state inspects every database, so observe
// reuses the archive state of the previous snapshot until that state is archivePollInterval old.
func (w *Watcher) observe(now time.Time, was *view) view {
	// First check whether Raft is still replaying its log, and only then read the cluster state. In the
	// opposite order, the replay could finish in between, and an outdated state would be treated as current.
	replaying := (was == nil || was.replaying) && !w.caughtUp()
	s := w.Cluster.State()
	v := view{members: map[string]memberView{}, databases: s.Databases, archiveVotes: w.Cluster.ArchiveVote().Votes,
		guard: w.Guard(), timing: s.TimingChanges}
	v.replaying = replaying
	if was != nil && now.Sub(was.archiveAt) < archivePollInterval {
		v.archive, v.archiveAt = was.archive, was.archiveAt
	} else {
		v.archive, v.archiveAt = w.Archives.Load().Status(now).State, now
	}
	if t := s.Tokens; t != nil {
		v.token.keyID = t.KeyID
		if r := t.Rotation; r != nil {
			v.token.to, v.token.phase = r.To, string(r.Phase)
		}
	}
	v.removed = map[string]string{}
	for _, r := range s.History {
		if _, member := s.Nodes[r.Node]; !member {
			v.removed[r.Node] = s.NameOf(r.Node)
		}
		v.terms = append(v.terms, termView{epoch: r.Epoch, node: r.Node})
	}
	voters := w.Cluster.Voters()
	for _, m := range s.Members() {
		v.members[m.ID] = memberView{name: m.Name, alive: w.Cluster.Alive(m.ID), voter: slices.Contains(voters, m.ID)}
	}
	return v
}

// caughtUp reports whether this node's copy of the Raft state has caught up with the cluster since the node
// started. It returns false while Raft is still replaying its log.
func (w *Watcher) caughtUp() bool {
	_, current := w.Cluster.Current()
	return current && w.Cluster.Raft.CaughtUp()
}

// Run emits events for changes in the cluster until ctx is done.
func (w *Watcher) Run(ctx context.Context) error {
	var (
		was   *view
		dead  deadVoters
		known uint64 // epoch of the last primary passed to OnPrimary
	)
	stored, _, _ := w.Events.Since(0)
	reported := lastReported(stored)
	for {
		changed, begun := w.Cluster.Changed(), time.Now()
		now := w.observe(begun, was)
		if was == nil {
			if kept, _, _ := w.Events.Since(0); now.lateGuardUnreported(kept) {
				w.Events.Add(now.lateGuard())
			}
		} else {
			warnOfFailovers(w.Logger, w.Cluster.State().Failovers, *was, now)
		}
		dead = dead.warn(w.Logger, now.members, begun)
		for _, e := range now.next(was, reported) {
			w.Events.Add(e)
		}
		if newest := now.newest(); !now.replaying && newest.epoch > known {
			w.OnPrimary(newest.node, newest.epoch)
			known = newest.epoch
		}
		was = &now
		backoff.Throttle(ctx, time.Since(begun))
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-coalesce.After(pollInterval):
		}
	}
}
