package status

import (
	"context"
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/aligned"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/events"
	"github.com/lsnode/lsnode/node/internal/archiving"
	"github.com/lsnode/lsnode/node/internal/host/backoff"
)

// Watcher looks at a cluster again and again. Its fields are set before use.
type Watcher struct {
	Cluster  *cluster.Cluster
	Archives *archiving.Archives
	Events   *events.Log
	Guard    func() api.Guard              // how this node's guard does
	Primary  func(id string, epoch uint64) // is told of each new primary
}

const (
	// changesLook is how often it is looked at what tells of no change by
	// itself.
	changesLook = time.Second
	// archiveLook is how often it is looked how the archive does.
	archiveLook = 5 * time.Second
	// commitInterval is how far apart the events of one database's commits are.
	commitInterval = 250 * time.Millisecond
	// tablesShare bounds what it may cost to say which tables were touched: a tenth of one processor.
	tablesShare = 10
)

// look returns what this node sees now. The archive's state costs a look at each
// database: it is not taken anew for a while.
func (w *Watcher) look(now time.Time, was *view) view {
	replaying := (was == nil || was.replaying) && !w.caughtUp() // checked before the state is read
	s := w.Cluster.State()
	v := view{members: map[string]memberView{}, databases: s.Databases, votes: w.Cluster.ArchiveVote().Votes,
		guard: w.Guard(), timing: s.TimingChanges}
	v.replaying = replaying
	if was != nil && now.Sub(was.archiveAt) < archiveLook {
		v.archive, v.archiveAt = was.archive, was.archiveAt
	} else {
		v.archive, v.archiveAt = w.Archives.Status(now).State, now
	}
	if t := s.Tokens; t != nil {
		v.token.keyID = t.KeyID
		if r := t.Rotation; r != nil {
			v.token.to, v.token.phase = r.To, string(r.Phase)
		}
	}
	for _, r := range s.History {
		v.terms = append(v.terms, termView{epoch: r.Epoch, node: r.Node})
	}
	voters := w.Cluster.Voters()
	for _, m := range s.Members() {
		v.members[m.ID] = memberView{name: m.Name, alive: w.Cluster.Alive(m.ID), voter: slices.Contains(voters, m.ID)}
	}
	return v
}

// caughtUp reports whether the replicated state is at least as new as it was when this node started.
func (w *Watcher) caughtUp() bool {
	_, current := w.Cluster.Current()
	return current && w.Cluster.Raft.CaughtUp()
}

// Run makes events of what changes in the cluster, until ctx ends.
func (w *Watcher) Run(ctx context.Context) error {
	var (
		was   *view
		known uint64 // epoch of the newest primary that was told of
	)
	stored, _, _ := w.Events.Since(0)
	reported := lastReported(stored)
	for {
		changed, begun := w.Cluster.Changed(), time.Now()
		now := w.look(begun, was)
		if was == nil {
			if kept, _, _ := w.Events.Since(0); now.untold(kept) {
				w.Events.Add(now.lateGuard())
			}
		}
		for _, e := range now.next(was, reported) {
			w.Events.Add(e)
		}
		if newest := now.newest(); !now.replaying && newest.epoch > known {
			w.Primary(newest.node, newest.epoch)
			known = newest.epoch
		}
		was = &now
		backoff.Throttle(ctx, time.Since(begun))
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-aligned.After(changesLook):
		}
	}
}
