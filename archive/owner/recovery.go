package owner

import (
	"fmt"
	"time"
)

// Recovery is what a primary's cluster knows of the last time that one of its nodes went on alone,
// since a majority was lost. The zero value: there was none.
type Recovery struct {
	Epoch uint64 // which the node has begun with
	At    time.Time
	// Lived tells whether the cluster has had its primaries through a moment, and so was not lost
	// when somebody else took it for that. nil: it can't tell.
	Lived func(time.Time) bool
	// Joined reports whether all the named nodes are members of the cluster and joined it at or after a
	// time. nil means that this is unknown.
	Joined func(names []string, since time.Time) bool
}

// BeyondError says that the archive has an epoch of a node that was recovered alone while the cluster
// lived on. The archive goes on with the cluster from an epoch above that one.
type BeyondError struct{ Epoch uint64 }

// Error implements error.
func (e *BeyondError) Error() string {
	return fmt.Sprintf("a node that was recovered alone, while this cluster lived on, has archived up to epoch %d: this one archives in a later epoch",
		e.Epoch)
}

// settle decides between two parts of one cluster of which each goes on as if it were all of it: the
// archive is that of the one that has had its primaries all the time, and of the newest recovery where
// none has. It returns what the archive is to say; with a [*BeyondError] that holds as well.
func (o Owner) settle(r Recovery, epoch uint64) (next Owner, err error) {
	next = o
	refused := r.Epoch > 0 && r.Epoch == o.Refused
	switch {
	case refused && o.joined(r, time.Time{}):
		// The nodes that held the archive have joined the recovered cluster, so the refusal protects nobody.
		if o.Epoch >= epoch {
			return o, &BeyondError{o.Epoch}
		}
		next.Refused = 0
	case refused:
		return o,
			fmt.Errorf("%w: this node was recovered alone while the others lived on, %s. Once it reaches them it joins them, "+
				"and keeps in quarantine what only it has. If they are permanently lost, stop all nodes and run "+
				"lsnode recover on the primary", ErrOutlived, o.where())
	case o.Supersedes(r, epoch):
		return o,
			fmt.Errorf("%w: a node was recovered alone after this one's cluster had lost its majority, %s. Once that reaches this node it has it join",
				ErrOutlived, o.where())
	case r.Epoch < o.Recovered:
		next.Refused = o.Recovered
	}
	next.Recovered, next.RecoveredAt = r.Epoch, r.At
	if next.Refused > 0 && next.Epoch > epoch {
		err = &BeyondError{next.Epoch}
	}
	return next, err
}

// Supersedes reports whether the archive belongs to a recovery that has replaced a cluster. r and epoch
// describe that cluster. It is not replaced if it had a primary during the recovery, or if the recovered
// nodes have joined it since. A high epoch alone proves neither.
func (o Owner) Supersedes(r Recovery, epoch uint64) bool {
	if r.Epoch >= o.Recovered || r.Lived != nil && r.Lived(o.RecoveredAt) {
		return false
	}
	return epoch < o.Epoch || !o.joined(r, o.RecoveredAt)
}

// joined reports whether all members that the archive names have joined the cluster of r since a time.
func (o Owner) joined(r Recovery, since time.Time) bool {
	var names []string
	for _, m := range o.Members {
		names = append(names, m.Name)
	}
	return len(names) > 0 && r.Joined != nil && r.Joined(names, since)
}

// where tells people with whom the archive goes on.
func (o Owner) where() string {
	if len(o.Members) == 0 {
		return "and archives here"
	}
	return "and archives here: " + o.Places()
}
