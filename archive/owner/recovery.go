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
	// The Lived callback reports whether this cluster has had a primary ever since the given time, apart from
	// short interruptions. If so, the cluster keeps its archive even if "lsnode recover" started a rival
	// cluster at that time. The callback may be nil.
	Lived func(time.Time) bool
	// The Joined callback reports whether all the named nodes have joined this cluster at or after the given
	// time. It is called with the nodes of a rival cluster, to learn whether that rival has merged back into
	// this one. It may be nil.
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
// The recovered node wins, unless the original cluster has had a primary ever since the split. If two nodes
// were recovered, the one that restarted in the higher epoch normally wins.
//
// If the caller loses, the error wraps [ErrOutlived]. If it wins, it should store the returned Owner in
// cluster.json. A winner gets a [*BeyondError] if it must still move to a higher epoch.
func (o Owner) arbitrate(r Recovery, epoch uint64) (next Owner, err error) {
	next = o
	refused := r.Epoch > 0 && r.Epoch == o.Refused
	switch {
	case refused && o.joined(r, time.Time{}):
		// The caller's cluster had lost the archive to a rival, but the rival's nodes have since joined the
		// caller's cluster. Give the archive back once epoch > o.Epoch.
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

// Owner.Supersedes reports whether the archive's recorded owner o takes precedence over the caller's cluster,
// which the arguments describe. The two can be rivals after "lsnode recover".
//
// The owner takes precedence if that command restarted it in a higher epoch (o.Recovered > r.Epoch), with two
// exceptions:
//   - The caller's cluster has had a primary ever since that restart.
//   - All of the owner's nodes have joined the caller's cluster, and epoch >= o.Epoch.
func (o Owner) Supersedes(r Recovery, epoch uint64) bool {
	if r.Epoch >= o.Recovered || r.Lived != nil && r.Lived(o.RecoveredAt) {
		return false
	}
	return epoch < o.Epoch || !o.joined(r, o.RecoveredAt)
}

// Owner.joined reports whether the cluster that owns the archive has merged into the caller's cluster. All of
// o.Members must have joined at or after the given time. The result is false if o.Members is empty or r.Joined
// is nil.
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
