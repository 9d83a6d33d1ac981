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
	// Lived reports whether the caller's cluster had a primary at the given time. If so, the cluster keeps the
	// archive even though another node was recovered on its own at that time. Lived is nil if this is unknown.
	Lived func(time.Time) bool
	// Joined reports whether all the named nodes are members of the cluster and joined it at or after the given
	// time. Joined is nil if this is unknown.
	Joined func(names []string, since time.Time) bool
}

// BeyondError means that the caller's cluster owns the archive, but must move to an epoch above Epoch before
// it writes. It occurs after a recovery has split the cluster and the other part has archived in epochs up to
// Epoch. Restores use the highest epoch, so they would ignore writes in a lower one.
type BeyondError struct{ Epoch uint64 }

// Error implements error.
func (e *BeyondError) Error() string {
	return fmt.Sprintf("a node that was recovered alone while this cluster kept running has archived up to epoch %d; "+
		"this cluster resumes archiving in a later epoch",
		e.Epoch)
}

// arbitrate decides who owns the archive after a recovery from quorum loss has split a cluster into two
// running parts. r and epoch describe the caller's part. A part that had a primary when the other was
// recovered wins. Otherwise the recovery with the higher epoch wins.
//
// The error wraps [ErrOutlived] if the caller loses. With a nil error or a [*BeyondError], next is the
// content to store in cluster.json.
func (o Owner) arbitrate(r Recovery, epoch uint64) (next Owner, err error) {
	next = o
	refused := r.Epoch > 0 && r.Epoch == o.Refused
	switch {
	case refused && o.joined(r, time.Time{}):
		// The caller's recovery was denied the archive earlier. The nodes that were writing to it have since joined
		// the caller's cluster, so the caller may write once its epoch is above theirs.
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

// Supersedes reports whether a node that was recovered on its own has taken the archive from the caller's
// cluster. r is the caller's own last recovery, and epoch is its current epoch. The result is false in any
// of these cases:
//
//   - The caller's recovery is at least as new as the one in cluster.json.
//   - The caller's cluster had a primary when the other node was recovered.
//   - The members in cluster.json have since joined the caller's cluster, and that cluster has reached
//     o.Epoch.
func (o Owner) Supersedes(r Recovery, epoch uint64) bool {
	if r.Epoch >= o.Recovered || r.Lived != nil && r.Lived(o.RecoveredAt) {
		return false
	}
	return epoch < o.Epoch || !o.joined(r, o.RecoveredAt)
}

// joined reports whether cluster.json lists members and, according to r.Joined, all of them joined the
// caller's cluster at or after the given time.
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
