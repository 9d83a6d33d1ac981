package replication

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/walstream/stream"
)

// selection returns the part of the live stream that this node wants, and a channel that is closed when it may have
// changed. Voters have a selection only while they have paused a database. They receive whole pages, so that a sync
// never waits for compression.
//
// A session asks for deltas until a heartbeat shows that the primary sends none. Starting with whole pages
// instead could congest a slow link before the first heartbeat arrives.
func (l *FollowerSession) selection() (stream.Selection, <-chan struct{}) {
	changed, config := l.reselect.Next(), l.follower.Config
	names, paused := config.Taken(l.follower.Cluster.State().Databases), l.upstream.Live.Paused()
	return stream.Selection{
		Databases: slices.DeleteFunc(slices.Clone(names), func(name string) bool { return paused[name] > 0 }),
		All:       len(config.Take) == 0 && len(paused) == 0,
		Deltas:    config.Nonvoter && !l.noDeltas.Load(),
	}, changed
}

// observeDeltas records whether the primary sends deltas, according to its latest heartbeat.
func (l *FollowerSession) observeDeltas(sent bool) {
	if l.noDeltas.Swap(!sent) == sent {
		l.reselect.Notify()
	}
}

// sendsDeltas reports whether this node, as primary, offers deltas to read replicas. The embedded NATS server
// always does, because it knows who subscribes to them. An external server does not tell, so the cluster must have a
// read replica.
func (l *Link) sendsDeltas() bool {
	return l.config.NATS == "" || hasReadReplica(l.cluster.State().Nodes)
}

// hasReadReplica reports whether the members include a read replica, running or not.
func hasReadReplica(nodes map[string]state.Node) bool {
	for _, n := range nodes {
		if n.Nonvoter {
			return true
		}
	}
	return false
}

// deltaLinger is how long a primary continues to retain deltas after its last commit with a read replica. An ephemeral
// replica is not a member while it restarts.
const deltaLinger = 5 * time.Minute

// lingering returns a function that calls wanted, and reports whether that has returned true within [deltaLinger].
func lingering(wanted func() bool) func() bool {
	start := time.Now()
	var until atomic.Int64 // since start
	return func() bool {
		now := time.Since(start)
		if wanted() {
			until.Store(int64(now + deltaLinger))
		}
		return int64(now) < until.Load()
	}
}
