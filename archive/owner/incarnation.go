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

// ErrOutlived means that this cluster may no longer write to the archive, because another cluster with the same
// ID owns it. That happens if a new cluster was bootstrapped from the archive. It also happens if an operator
// ran "lsnode recover" on one node while other nodes survived, which leaves two separate clusters.
var ErrOutlived = errors.New("another instance of this cluster owns the archive")

// The Expect type holds optional settings for [ClaimForEpoch]. The zero value is valid.
type Expect struct {
	// If true, the caller knows that a cluster has used this archive before. A missing cluster.json is then an
	// error, instead of a sign that the archive is free to claim.
	There bool
	// Fresh is the age after which cluster.json is rewritten even if nothing has changed, because a store's
	// lifecycle rules may delete old objects. Zero disables these rewrites.
	Fresh time.Duration
	// The Recovery field describes this cluster's last restart with "lsnode recover". That command can split a
	// cluster in two, so [ClaimForEpoch] uses the field to decide which part owns the archive.
	Recovery Recovery
}

// ClaimForEpoch claims an unowned archive or verifies that the cluster owns it, like [Claim]. A primary calls
// it before writing to the archive.
//
// The parameter named began is the cluster's very first epoch. If it is below [Owner.Floor], the cluster has
// been replaced by one that was bootstrapped from the archive under the same ID. The current epoch is no use
// for this test, because "lsnode recover" can raise it in the old cluster too.
//
// ClaimForEpoch records the members' addresses in cluster.json, so that a node can contact them before it
// bootstraps a replacement cluster. It also records each new epoch. That write changes cluster.json, so the
// compare-and-swap of a concurrent [Owner.Renew] fails.
//
// In addition to the errors of Claim, ClaimForEpoch can return these:
//   - [ErrOutlived], if another cluster with the same ID has taken over the archive.
//   - [ErrNone], if cluster.json is missing although [Expect.There] says that it must exist. Nothing is
//     written.
//   - A [*BeyondError], if the cluster owns the archive but must start a higher epoch before it writes.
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

// Check verifies that the given cluster owns the archive. The cluster ID must match, and one of the keys passed
// in must reproduce an HMAC stored in o. Otherwise the error is a [*ForeignError].
//
// The parameter named began is the cluster's first epoch, or zero if unknown. If it shows that the cluster has
// been replaced by one restored from the archive, the error wraps [ErrOutlived].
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

// Owner.Known returns the highest epoch that the archive's owner is known to have reached. The result is at
// least 1, because a new cluster may be in epoch 1 before it records any epoch.
func (o Owner) Known() uint64 { return max(o.Floor, o.Epoch, 1) }

// Renew hands the archive over to a new cluster that is being restored from it. The floor parameter is an
// epoch: the new cluster must start above it, and clusters that started below it lose the right to write.
//
// Two restored clusters must not share epochs. Renew therefore fails if floor <= o.Floor, or if cluster.json
// has changed since o was read.
func (o Owner) Renew(ctx context.Context, s store.Store, floor uint64) error {
	if floor <= o.Floor {
		return fmt.Errorf("bootstrap from archive %s above epoch %d: a cluster was already bootstrapped from it above epoch %d",
			s.URL(), floor,
			o.Floor)
	}
	next := o
	// Prepare cluster.json for the restored cluster: set the minimum epoch, and forget the old cluster's nodes.
	next.Floor, next.Members = floor, nil
	next.Recovered, next.RecoveredAt, next.Refused = 0, time.Time{}, 0
	return write(ctx, s, o, next)
}

// Owner.Raise locks a replaced cluster out of the archive by storing max(o.Floor, floor) in cluster.json. A
// cluster that started below that epoch may no longer write.
//
// Use it for a store that was unreachable when the replacement cluster was restored from another store.
func (o Owner) Raise(ctx context.Context, s store.Store, floor uint64) error {
	next := o
	next.Floor = max(o.Floor, floor)
	return write(ctx, s, o, next)
}

// Places returns the names and addresses of the cluster's members as a comma-separated list, for use in error
// messages.
func (o Owner) Places() string {
	var all []string
	for _, m := range o.Members {
		all = append(all, m.Name+" at "+m.Address)
	}
	return strings.Join(all, ", ")
}
