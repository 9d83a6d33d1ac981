package owner

import (
	"fmt"
	"time"
)

// Recovery describes the cluster's last recovery from quorum loss, in which an operator restarted a single
// node as the whole cluster. The zero value means that this never happened.
type Recovery struct {
	Epoch uint64 // the epoch with which the recovered node started
	At    time.Time
	// Lived reports whether the caller's cluster has had a primary from the given time until now, apart from
	// short interruptions. It decides who owns the archive if an operator ran "lsnode recover" on one node at
	// that time, which made the node a separate cluster. If the caller's cluster was working then, the recovery
	// was a mistake, and the caller keeps the archive. Lived is nil if the caller cannot tell.
	Lived func(time.Time) bool
	// Joined reports whether all the named nodes are members of the caller's cluster and joined it at or after
	// the given time. Joined is nil if the caller cannot tell.
	Joined func(names []string, since time.Time) bool
}

// BeyondError means that the caller's cluster owns the archive, but must start an epoch higher than the Epoch
// field before it writes.
//
// This happens if an operator ran "lsnode recover" on one node while other nodes survived, which leaves two
// clusters with the same ID. The other cluster has already used the archive in epochs up to Epoch. Restores
// follow the highest epoch, so they would ignore anything that the caller wrote in a lower one.
type BeyondError struct{ Epoch uint64 }

// Error implements error.
func (e *BeyondError) Error() string {
	return fmt.Sprintf("a node that was recovered alone while this cluster kept running has archived up to epoch %d; "+
		"this cluster resumes archiving in a later epoch",
		e.Epoch)
}

// arbitrate decides which of two clusters with the same ID owns the archive. Two such clusters exist if an
// operator ran "lsnode recover" on one node while other nodes survived. The arguments are the caller's last
// recovery and its current epoch.
//
// Normally, the cluster whose last recovery has the higher epoch wins. However, a cluster keeps the archive if
// it has had a primary ever since the other cluster's recovery.
//
// The error wraps [ErrOutlived] if the caller loses. If the error is nil or a [*BeyondError], the returned
// Owner is the content to store in cluster.json.
func (o Owner) arbitrate(r Recovery, epoch uint64) (next Owner, err error) {
	next = o
	refused := r.Epoch > 0 && r.Epoch == o.Refused
	switch {
	case refused && o.joined(r, time.Time{}):
		// The caller's cluster was created by "lsnode recover", and was locked out of the archive because the
		// remaining nodes kept running. Those nodes have since joined the caller's cluster. The caller may
		// therefore write, once its epoch is higher than the last one that they used.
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

// Supersedes reports whether the caller's cluster has lost the archive to a node on which an operator ran
// "lsnode recover". That command restarts the node as a separate cluster, which records the recovery in
// cluster.json. The arguments are the caller's own last recovery and its current epoch.
//
// The caller loses the archive if cluster.json records a recovery with a higher epoch than the caller's own.
// There are two exceptions:
//   - The caller's cluster has had a primary ever since that recovery.
//   - The recovered cluster has been merged into the caller's: all its nodes have joined, and the caller has
//     reached the epoch in cluster.json.
func (o Owner) Supersedes(r Recovery, epoch uint64) bool {
	if r.Epoch >= o.Recovered || r.Lived != nil && r.Lived(o.RecoveredAt) {
		return false
	}
	return epoch < o.Epoch || !o.joined(r, o.RecoveredAt)
}

// joined reports whether all nodes listed in cluster.json have joined the caller's cluster at or after the
// given time. It returns false if the list is empty or the r.Joined callback is nil.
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
