package owner

import (
	"fmt"
	"time"
)

// Recovery describes the cluster's last recovery from quorum loss, in which an operator restarted a single
// node as the whole cluster. The zero value means that this never happened.
type Recovery struct {
	// Epoch is the epoch in which "lsnode recover" restarted the cluster from a single node.
	Epoch uint64
	At    time.Time
	// The Lived function reports whether this cluster has had a primary ever since the given time, apart from
	// short interruptions. It is nil if that is unknown.
	//
	// A cluster that kept working does not lose the archive to a node that was split off with "lsnode recover".
	Lived func(time.Time) bool
	// The Joined function reports whether all the named nodes have joined this cluster at or after the given
	// time. It detects that a split cluster has reunited. It may be nil.
	Joined func(names []string, since time.Time) bool
}

// BeyondError means that the caller's cluster owns the archive, but must move to an epoch above
// BeyondError.Epoch before it writes.
//
// A rival cluster, split off by "lsnode recover", has used the archive up to that epoch. Restores follow the
// highest epoch, so they would ignore writes in a lower one.
type BeyondError struct{ Epoch uint64 }

// Error implements error.
func (e *BeyondError) Error() string {
	return fmt.Sprintf("a node that was recovered alone while this cluster kept running has archived up to epoch %d; "+
		"this cluster resumes archiving in a later epoch",
		e.Epoch)
}

// arbitrate decides who owns the archive after "lsnode recover" has split one node off as a separate cluster.
// The arguments describe the caller's cluster.
//
// The recovered node wins, unless the original cluster kept working all along. Between two recovered nodes, the
// higher recovery epoch normally wins.
//
// The error wraps [ErrOutlived] if the caller loses. If the error is nil or a [*BeyondError], the returned
// Owner is the content to store in cluster.json.
func (o Owner) arbitrate(r Recovery, epoch uint64) (next Owner, err error) {
	next = o
	refused := r.Epoch > 0 && r.Epoch == o.Refused
	switch {
	case refused && o.joined(r, time.Time{}):
		// This cluster was locked out of the archive, but the nodes that owned the archive have since joined
		// it. Lift the lockout once its epoch exceeds the one in cluster.json.
		if o.Epoch >= epoch {
			return o, &BeyondError{o.Epoch}
		}
		next.Refused = 0
	case refused:
		return o,
			fmt.Errorf("%w: this node was recovered alone while the rest of the cluster kept running %s; "+
				"when it reaches the other nodes, it rejoins them and quarantines the commits that only it has; "+
				"if they are permanently lost, stop all nodes and run "+
				"lsnode recover on the primary", ErrOutlived, o.describeMembers())
	case o.Supersedes(r, epoch):
		return o,
			fmt.Errorf("%w: a node was recovered alone after this cluster lost its majority %s; "+
				"this node joins the recovered cluster when that node reaches it",
				ErrOutlived, o.describeMembers())
	case r.Epoch < o.Recovered:
		next.Refused = o.Recovered
	}
	next.Recovered, next.RecoveredAt = r.Epoch, r.At
	if next.Refused > 0 && next.Epoch > epoch {
		err = &BeyondError{next.Epoch}
	}
	return next, err
}

// Supersedes reports whether the caller's cluster has lost the archive to a node that "lsnode recover"
// restarted as a rival cluster. The arguments describe the caller's cluster.
//
// The cluster with the higher recovery epoch wins, but the caller also keeps the archive in two cases:
//   - Its cluster has been working ever since the rival's recovery.
//   - All of the rival's nodes have joined its cluster, and it has reached the rival's last epoch.
func (o Owner) Supersedes(r Recovery, epoch uint64) bool {
	if r.Epoch >= o.Recovered || r.Lived != nil && r.Lived(o.RecoveredAt) {
		return false
	}
	return epoch < o.Epoch || !o.joined(r, o.RecoveredAt)
}

// The joined method reports whether all nodes listed in cluster.json have joined the local cluster since the
// given time. It returns false if none are listed or the answer is unknown.
func (o Owner) joined(r Recovery, since time.Time) bool {
	var names []string
	for _, m := range o.Members {
		names = append(names, m.Name)
	}
	return len(names) > 0 && r.Joined != nil && r.Joined(names, since)
}

// describeMembers returns the part of an error message that names the members using the archive.
func (o Owner) describeMembers() string {
	if len(o.Members) == 0 {
		return "and now writes to this archive"
	}
	return "and now writes to this archive (" + o.Places() + ")"
}
