package owner

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/archive/store"
)

// ErrOutlived means that this cluster may no longer write to the archive. The cluster was bootstrapped
// again from the archive, or it split in a recovery and the other part owns the archive.
var ErrOutlived = errors.New("this cluster was begun anew from its archive, which goes on with that one")

// Expect holds a primary's expectations of an archive. The zero value expects nothing.
type Expect struct {
	There bool // the primary has written to the archive, so it must have an owner
	// Fresh is the age at which cluster.json is rewritten, because a store's lifecycle rules may delete old
	// objects. Zero means never.
	Fresh time.Duration
	// Recovery describes the last time that the primary's cluster was recovered from a single node.
	Recovery Recovery
}

// ClaimForEpoch claims the archive or verifies its ownership, like [Claim], for the primary of the given
// epoch. began is the epoch of the oldest term that the cluster knows. It shows whether the cluster has
// since been bootstrapped again from the archive. The current epoch cannot show that, because a recovery
// may have raised it above [Owner.Floor].
//
// ClaimForEpoch also records the members' addresses, so that a node can contact them before it bootstraps
// from the archive. It records each new epoch too, which makes a concurrent [Owner.Renew] with an outdated
// floor fail.
//
// The error wraps [ErrOutlived] if the cluster has been superseded. It wraps [ErrNone], and nothing is
// written, if the archive unexpectedly has no owner. A [*BeyondError] means that the cluster owns the
// archive but may write only in a later epoch.
func ClaimForEpoch(ctx context.Context, s store.Store, cluster string, began, epoch uint64, members []Member,
	expect Expect, keys ...[]byte) error {
	var err error
	for range renewTries {
		o, rerr := Read(ctx, s)
		none := errors.Is(rerr, ErrNone) && len(keys) > 0 && !expect.There
		if rerr != nil && !none {
			return rerr
		}
		next := o
		if none {
			next = Owner{Cluster: cluster}.withProofs(keys[0])
		} else if err := o.Check(s, cluster, began, keys...); err != nil {
			return err
		}
		next, beyond := next.arbitrate(expect.Recovery, epoch)
		if errors.Is(beyond, ErrOutlived) {
			return fmt.Errorf("archive %s: %w", s.URL(), beyond)
		}
		old := expect.Fresh > 0 && time.Since(o.Written) > expect.Fresh
		same := o.Recovered == next.Recovered && o.Refused == next.Refused
		if !none && !old && same && slices.Equal(o.Members, members) && o.Epoch >= epoch {
			return beyond
		}
		next.Members, next.Epoch = members, max(o.Epoch, epoch)
		if err = write(ctx, s, o, next); err == nil {
			return beyond
		} else if !errors.Is(err, store.ErrChanged) {
			return err
		}
	}
	return err
}

// Check verifies that the cluster owns the archive. It returns a [*ForeignError] if o names another cluster
// or none of the keys matches. The argument began is the cluster's first epoch, or zero if unknown. The
// error wraps [ErrOutlived] if the cluster was bootstrapped again from the archive after that epoch.
func (o Owner) Check(s store.Store, cluster string, began uint64, keys ...[]byte) error {
	if o.Cluster == cluster && began > 0 && o.Floor > began {
		with := "a node that has not said yet where it is"
		if len(o.Members) > 0 {
			with = o.Places()
		}
		return fmt.Errorf("archive %s: %w: from epoch %d on, with %s; this one began in epoch %d and has no part in it any more. "+
			"Stop one of the two; to go on with this one give it an archive of its own", s.URL(), ErrOutlived, o.Floor, with,
			began)
	}
	return o.check(s, cluster, keys...)
}

// Known returns the highest epoch that o records, and at least 1. For a cluster that has just been created,
// this epoch may not have started yet.
func (o Owner) Known() uint64 { return max(o.Floor, o.Epoch, 1) }

// Renew hands the archive to a cluster that is being bootstrapped from it and will use epochs above floor.
// It fails if cluster.json has changed since o was read. floor must exceed the current floor, because the
// cluster that set the current floor may still be running.
func (o Owner) Renew(ctx context.Context, s store.Store, floor uint64) error {
	if floor <= o.Floor {
		return fmt.Errorf("begin anew from archive %s above epoch %d: it goes on above epoch %d already", s.URL(), floor,
			o.Floor)
	}
	next := o
	next.Floor, next.Members = floor, nil // the new primary records its own members
	next.Recovered, next.RecoveredAt, next.Refused = 0, time.Time{}, 0
	return write(ctx, s, o, next)
}

// Raise raises the archive's [Owner.Floor] to at least floor and leaves the members unchanged. After a
// cluster is bootstrapped from one destination, Raise updates the other destinations to match.
func (o Owner) Raise(ctx context.Context, s store.Store, floor uint64) error {
	next := o
	next.Floor = max(o.Floor, floor)
	return write(ctx, s, o, next)
}

// Places formats the members' names and addresses for messages.
func (o Owner) Places() string {
	var all []string
	for _, m := range o.Members {
		all = append(all, m.Name+" at "+m.Address)
	}
	return strings.Join(all, ", ")
}
