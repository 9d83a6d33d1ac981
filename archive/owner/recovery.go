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
	// "lsnode recover" can split off a second cluster that competes with this one for the archive. This
	// callback reports whether this cluster has had a primary from the time of the split until now, apart from
	// short interruptions. If so, this cluster wins. The callback may be nil.
	Lived func(time.Time) bool
	// "lsnode recover" can split a cluster into two that compete for the archive. This callback helps detect
	// that the split is over. It reports whether all the named nodes have joined this cluster at or after the
	// given time. It may be nil.
	Joined func(names []string, since time.Time) bool
}

// BeyondError means that the caller's cluster owns the archive, but must move to an epoch above
// BeyondError.Epoch before it writes.
//
// This happens after "lsnode recover" split off a second cluster, which owned the archive for a while and
// reached that epoch. Restores follow the highest epoch, so they would ignore writes in a lower one.
type BeyondError struct{ Epoch uint64 }

// Error implements error.
func (e *BeyondError) Error() string {
	return fmt.Sprintf("a node that was recovered alone while this cluster kept running has archived up to epoch %d; "+
		"this cluster resumes archiving in a later epoch",
		e.Epoch)
}

// The arbitrate method decides who owns the archive after "lsnode recover" has split one node off as a separate
// cluster. The arguments describe the caller's cluster.
//
// The recovered node wins, unless the original cluster has had a primary continuously since the split. If two
// nodes were recovered, the one that restarted in the higher epoch normally wins.
//
// If the caller loses, the error wraps [ErrOutlived]. If it wins, it should store the returned Owner in the
// archive. A winner gets a [*BeyondError] if it must first overtake the loser's epoch, because restores follow
// the highest epoch.
func (o Owner) arbitrate(r Recovery, epoch uint64) (next Owner, err error) {
	next = o
	refused := r.Epoch > 0 && r.Epoch == o.Refused
	switch {
	case refused && o.joined(r, time.Time{}):
		// The caller's cluster lost the archive to a competing cluster, whose nodes have since joined the
		// caller's. The caller may therefore own the archive again. Restores follow the highest epoch, so the
		// caller must first exceed the epoch recorded in the archive.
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

// "lsnode recover" can split a cluster into two that compete for the archive. Supersedes reports whether the
// recorded owner o wins against the caller's cluster. The arguments are the caller's last recovery and its
// current epoch.
//
// The owner wins if it was recovered in a higher epoch than the caller, with two exceptions:
//   - The caller's cluster kept working: it has had a primary continuously since the owner's recovery.
//   - The split is over: all of the owner's nodes have joined the caller's cluster, and the caller has reached
//     the owner's epoch.
func (o Owner) Supersedes(r Recovery, epoch uint64) bool {
	if r.Epoch >= o.Recovered || r.Lived != nil && r.Lived(o.RecoveredAt) {
		return false
	}
	return epoch < o.Epoch || !o.joined(r, o.RecoveredAt)
}

// The archive records the nodes of the cluster that owns it. This method reports whether all those nodes have
// joined the caller's cluster at or after the time argument. It returns false if no nodes are recorded or the
// r.Joined callback is nil.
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
	return "and now writes to this archive (" + o.MemberList() + ")"
}
