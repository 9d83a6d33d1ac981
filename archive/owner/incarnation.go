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

// ErrOutlived means that this cluster may no longer write to the archive. Either a new cluster was
// bootstrapped from the archive, or a recovery from quorum loss split this cluster in two and the other
// part owns the archive.
var ErrOutlived = errors.New("another instance of this cluster owns the archive")

// Expect holds what a primary already knows or requires when it calls [ClaimForEpoch]. The zero value
// requires nothing.
type Expect struct {
	There bool // The archive is known to have had an owner, so a missing cluster.json is an error.
	// Fresh is the age at which cluster.json is rewritten, because a store's lifecycle rules may delete old
	// objects. Zero means never.
	Fresh time.Duration
	// Recovery describes the last time that the primary's cluster was recovered from a single node.
	Recovery Recovery
}

// ClaimForEpoch claims the archive or verifies its ownership, like [Claim], for the primary of the given
// epoch.
//
// The argument began is the oldest epoch that the cluster knows. If it is below [Owner.Floor], a new
// cluster has since been bootstrapped from the archive and supersedes this one. The current epoch cannot be
// used for this test, because a recovery from quorum loss may have raised it above the floor.
//
// ClaimForEpoch records the members' addresses in cluster.json, so that a node can contact them before it
// bootstraps from the archive. It records each new epoch too, so that a concurrent [Owner.Renew] based on
// the old cluster.json fails.
//
// The error wraps [ErrOutlived] if the cluster has been superseded. It wraps [ErrNone], and nothing is
// written, if expect.There is set but the archive has no owner. A [*BeyondError] means that the cluster
// owns the archive but may write only in a later epoch.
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
		with := "a node that has not yet recorded its address"
		if len(o.Members) > 0 {
			with = o.Places()
		}
		return fmt.Errorf("archive %s: %w: it was bootstrapped from the archive at epoch %d with %s; "+
			"this instance started in epoch %d and can no longer write to the archive; "+
			"stop one of the two, or give this one its own archive", s.URL(), ErrOutlived, o.Floor, with,
			began)
	}
	return o.check(s, cluster, keys...)
}

// Known returns the highest epoch that cluster.json records. It returns at least 1, even though a cluster
// that has just been created may not have started epoch 1 yet.
func (o Owner) Known() uint64 { return max(o.Floor, o.Epoch, 1) }

// Renew transfers the archive to a cluster that is being bootstrapped from it and will use epochs above
// floor. It fails if cluster.json has changed since o was read. It also fails unless floor exceeds o.Floor,
// because the cluster that set o.Floor may still be using those epochs.
func (o Owner) Renew(ctx context.Context, s store.Store, floor uint64) error {
	if floor <= o.Floor {
		return fmt.Errorf("bootstrap from archive %s above epoch %d: a cluster was already bootstrapped from it above epoch %d",
			s.URL(), floor,
			o.Floor)
	}
	next := o
	next.Floor, next.Members = floor, nil // the new primary records its own members
	next.Recovered, next.RecoveredAt, next.Refused = 0, time.Time{}, 0
	return write(ctx, s, o, next)
}

// Raise sets the archive's [Owner.Floor] to at least floor and leaves the members unchanged. A cluster with
// several archive destinations is bootstrapped from only one of them, and uses Raise to give the others the
// same floor.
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
