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

// Expect holds optional inputs to [ClaimForEpoch]: what the calling primary knows about the archive and about
// its own cluster. The zero value is valid.
type Expect struct {
	// There means that the archive is known to have had an owner, so a missing cluster.json is an error.
	There bool
	// Fresh is the age after which cluster.json is rewritten even if nothing has changed, because a store's
	// lifecycle rules may delete old objects. Zero disables these rewrites.
	Fresh time.Duration
	// Recovery describes the last time that the caller's cluster was restarted from a single node after losing
	// its quorum.
	Recovery Recovery
}

// ClaimForEpoch claims an unowned archive or verifies that the cluster owns it, like [Claim]. A primary calls
// it with its current epoch before it writes to the archive.
//
// The began argument is the oldest epoch in the cluster's history. A cluster that is bootstrapped from the
// archive records a minimum epoch in cluster.json ([Owner.Floor]). A caller whose history starts below that
// minimum has been replaced by that newer cluster. The current epoch cannot serve for this test, because a
// recovery from quorum loss may have raised it above the minimum.
//
// ClaimForEpoch records the members' addresses in cluster.json, so that a node can contact them before it
// bootstraps from the archive. It also records each new epoch. That write makes a concurrent bootstrap
// ([Owner.Renew]) fail if the bootstrap has read the previous cluster.json.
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

// Check verifies that the given cluster owns the archive. It returns a [*ForeignError] if cluster.json names
// another cluster or matches none of the keys.
//
// The error wraps [ErrOutlived] if a newer cluster with the same ID has been bootstrapped from the archive. To
// detect that, Check needs the first epoch of the caller's cluster, in the began argument. Zero skips this
// test.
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

// Renew transfers the archive to a cluster that is being bootstrapped from it. It records in cluster.json that
// the new cluster uses only epochs above the floor argument, which locks out the old cluster.
//
// Renew fails if cluster.json has changed since the caller read it. It also fails unless the new floor is
// higher than the recorded one. Otherwise two clusters that were bootstrapped from the same archive could use
// the same epochs.
func (o Owner) Renew(ctx context.Context, s store.Store, floor uint64) error {
	if floor <= o.Floor {
		return fmt.Errorf("bootstrap from archive %s above epoch %d: a cluster was already bootstrapped from it above epoch %d",
			s.URL(), floor,
			o.Floor)
	}
	next := o
	// Record the new cluster's minimum epoch, and clear the old cluster's member list. The new cluster's
	// primary records its own members later.
	next.Floor, next.Members = floor, nil
	next.Recovered, next.RecoveredAt, next.Refused = 0, time.Time{}, 0
	return write(ctx, s, o, next)
}

// Raise raises the minimum epoch in cluster.json ([Owner.Floor]) to at least the given value, and leaves the
// members unchanged. Bootstrapping a cluster from its archive sets that minimum to lock out the old nodes.
// Raise sets it later in an archive destination that the bootstrap could not update.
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
