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

// Expect holds the optional settings for a primary's check that its cluster owns the archive; see
// [ClaimForEpoch]. The zero value is valid.
type Expect struct {
	// There should be set if the caller knows that a cluster has used this archive before. A missing
	// cluster.json file is then an error, instead of a sign that the archive is free to claim.
	There bool
	// Fresh is the age after which cluster.json is rewritten even if nothing has changed, because a store's
	// lifecycle rules may delete old objects. Zero disables these rewrites.
	Fresh time.Duration
	// Recovery describes the last time that the caller's cluster was restarted from a single node after losing
	// its quorum.
	Recovery Recovery
}

// ClaimForEpoch claims an unowned archive or verifies that the cluster owns it, like [Claim]. A primary calls
// it before it writes to the archive, and passes both its cluster's first epoch and its current epoch.
//
// The first epoch reveals whether the cluster has been replaced. A replacement is bootstrapped from the
// archive, keeps the cluster ID, and records a minimum epoch in cluster.json ([Owner.Floor]). A cluster that
// started below that minimum is the old one. Its current epoch would not show this, because a recovery from
// quorum loss can raise the epoch past the minimum.
//
// ClaimForEpoch records the members' addresses in cluster.json, so that a node can contact them before it
// bootstraps from the archive. It also records each new epoch. That write makes a concurrent bootstrap fail if
// the bootstrap has read the previous cluster.json; see [Owner.Renew].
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

// Check verifies that the given cluster owns the archive. The caller identifies itself with its cluster ID and
// with keys derived from its secret tokens. Check returns a [*ForeignError] unless the ID and one of the keys
// match cluster.json.
//
// A cluster can be replaced by a new one that is restored from the archive and has the same ID. The old cluster
// then gets an error that wraps [ErrOutlived]. Check tells the two apart by the epoch in which the caller's
// cluster began. Pass zero for that epoch to skip this test.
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

// Known returns the highest epoch that the archive's owner is known to have used or reserved, according to
// cluster.json. The result is at least 1, because a new cluster may be using epoch 1 before recording it.
func (o Owner) Known() uint64 { return max(o.Floor, o.Epoch, 1) }

// Renew hands the archive over to a new cluster that is being restored from it. It records floor in
// cluster.json as a lower bound for the new cluster's epochs. The old cluster started below that bound, and so
// can no longer write to the archive.
//
// Two clusters that are restored from one archive must not use the same epochs. Renew therefore fails if
// cluster.json has changed since the caller read it, or if floor is not above the previous bound.
func (o Owner) Renew(ctx context.Context, s store.Store, floor uint64) error {
	if floor <= o.Floor {
		return fmt.Errorf("bootstrap from archive %s above epoch %d: a cluster was already bootstrapped from it above epoch %d",
			s.URL(), floor,
			o.Floor)
	}
	next := o
	// The archive passes to a newly restored cluster. Record the lower bound for its epochs, and forget the
	// previous cluster's nodes. The new primary records its own nodes later.
	next.Floor, next.Members = floor, nil
	next.Recovered, next.RecoveredAt, next.Refused = 0, time.Time{}, 0
	return write(ctx, s, o, next)
}

// Raise sets the minimum epoch in cluster.json to the given value, unless it is already higher.
//
// When a cluster is restored from its archive, this minimum locks out the nodes from before the restore. Use
// Raise to update a copy of the archive that was unreachable at that time.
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
