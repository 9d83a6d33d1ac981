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
	// Lived reports whether the caller's cluster has had a primary from the given time until now, apart from
	// short interruptions. It is nil if the caller cannot tell.
	//
	// An operator might run "lsnode recover" on one node although the other nodes are still working. That
	// splits the cluster in two. Lived detects the mistake, so that the working nodes keep the archive.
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
// Normally the recovered node wins. If both sides were recovered, the higher recovery epoch wins. But the other
// side may have been working all along, with a primary. In that case the recovery was a mistake, and the
// working side keeps the archive.
//
// The error wraps [ErrOutlived] if the caller loses. If the error is nil or a [*BeyondError], the returned
// Owner is the content to store in cluster.json.
func (o Owner) arbitrate(r Recovery, epoch uint64) (next Owner, err error) {
	next = o
	refused := r.Epoch > 0 && r.Epoch == o.Refused
	switch {
	case refused && o.joined(r, time.Time{}):
		// An operator split this node off with "lsnode recover", but the other nodes kept running and kept the
		// archive. They have since joined this node, so there is only one cluster again. It may write to the
		// archive once its epoch is above theirs.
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
// The caller loses if the recorded recovery has a higher epoch than its own, except in two cases:
//   - The recovery was unnecessary: the caller's cluster was working at the time and has kept working.
//   - The split is over: all nodes of the separate cluster have joined the caller's cluster. The caller's epoch
//     must also be at least as high as the last one that they used.
func (o Owner) Supersedes(r Recovery, epoch uint64) bool {
	if r.Epoch >= o.Recovered || r.Lived != nil && r.Lived(o.RecoveredAt) {
		return false
	}
	return epoch < o.Epoch || !o.joined(r, o.RecoveredAt)
}

// joined reports whether the cluster that last owned the archive has merged into the caller's cluster. Every
// node in o.Members must have joined at or after the given time. The result is false if there are no members or
// the caller cannot tell.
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
