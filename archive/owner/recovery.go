package owner

import (
	"fmt"
	"time"
)

// Recovery describes the last time that one node of the primary's cluster was recovered on its own after
// quorum loss. The zero value means that this never happened.
type Recovery struct {
	Epoch uint64 // the epoch with which the recovered node started
	At    time.Time
	// Lived reports whether the cluster had a primary at the given time. If so, a node recovered at that time
	// has not replaced the cluster. Lived is nil if this is unknown.
	Lived func(time.Time) bool
	// Joined reports whether all the named nodes are members of the cluster and joined it at or after the given
	// time. Joined is nil if this is unknown.
	Joined func(names []string, since time.Time) bool
}

// BeyondError means that a recovered node archived up to Epoch while this cluster kept running. The cluster
// owns the archive, but must move to a higher epoch before it writes.
type BeyondError struct{ Epoch uint64 }

// Error implements error.
func (e *BeyondError) Error() string {
	return fmt.Sprintf("a node that was recovered alone, while this cluster lived on, has archived up to epoch %d: this one archives in a later epoch",
		e.Epoch)
}

// arbitrate decides which of two independently running parts of a cluster owns the archive. The part that
// had a primary throughout wins. If neither did, the newest recovery wins. It returns the owner to store,
// which is also valid if the error is a [*BeyondError].
func (o Owner) arbitrate(r Recovery, epoch uint64) (next Owner, err error) {
	next = o
	refused := r.Epoch > 0 && r.Epoch == o.Refused
	switch {
	case refused && o.joined(r, time.Time{}):
		// The nodes that were writing to the archive have joined the recovered cluster, so it may now write.
		if o.Epoch >= epoch {
			return o, &BeyondError{o.Epoch}
		}
		next.Refused = 0
	case refused:
		return o,
			fmt.Errorf("%w: this node was recovered alone while the others lived on, %s. Once it reaches them it joins them, "+
				"and keeps in quarantine what only it has. If they are permanently lost, stop all nodes and run "+
				"lsnode recover on the primary", ErrOutlived, o.describeMembers())
	case o.Supersedes(r, epoch):
		return o,
			fmt.Errorf("%w: a node was recovered alone after this one's cluster had lost its majority, %s. Once that reaches this node it has it join",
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

// Supersedes reports whether a recovered node has taken the archive from the cluster with the last recovery
// r and the given epoch. It returns false if r is at least as new as the archive's recovery, or if the
// cluster had a primary at the time of that recovery. It also returns false if the recovered nodes have
// since joined the cluster and the cluster has reached o.Epoch.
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
		return "and archives here"
	}
	return "and archives here: " + o.Places()
}
