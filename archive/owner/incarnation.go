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
	// The There field is true if the caller knows that a cluster has used this archive before. The archive's
	// ownership record, cluster.json, must then exist. Its absence is an error, not a sign that the archive is
	// free to claim.
	There bool
	// Fresh is the age after which cluster.json is rewritten even if nothing has changed, because a store's
	// lifecycle rules may delete old objects. Zero disables these rewrites.
	Fresh time.Duration
	// The Recovery field describes this cluster's last restart with "lsnode recover". That command can split a
	// cluster in two, so [ClaimForEpoch] uses the field to decide which part owns the archive.
	Recovery Recovery
	// Term is recorded with the caller's epoch.
	Term Term
	// Admit, if set, receives the record once it has passed the other checks, or the zero value if there is none. Its
	// error rejects the claim. Only the caller can tell whether its history continues the archive's, and what a record
	// of a later term means: that it was deposed, reset or copied.
	Admit func(Owner) error
}

// ClaimForEpoch claims an unowned archive or verifies that the cluster owns it, like [Claim]. A primary calls
// it before writing to the archive.
//
// A cluster can be replaced by a new one that is bootstrapped from the archive under the same ID. The new
// cluster starts above a minimum epoch, which it stores in [Owner.Floor]. ClaimForEpoch rejects a cluster whose
// very first epoch is below that minimum. The caller passes that first epoch in the parameter named began. The
// current epoch is no use for this test, because "lsnode recover" can raise it in the old cluster too.
//
// ClaimForEpoch records the members' addresses in cluster.json, so that a node can contact them before it
// bootstraps a replacement cluster. It also records each new epoch. A concurrent bootstrap then fails in
// [Owner.Renew], because the cluster.json that it read is out of date.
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
		unrelated := o.Term.Began != 0 && o.Term.Began != began // arbitration is only for the parts of one cluster
		if (beyond == nil || unrelated) && expect.Admit != nil {
			if err := expect.Admit(o); err != nil {
				return err
			}
		}
		old := expect.Fresh > 0 && time.Since(o.Written) > expect.Fresh
		same := o.Recovered == next.Recovered && o.Refused == next.Refused
		if !none && !old && same && slices.Equal(o.Members, members) && o.Epoch >= epoch {
			return beyond
		}
		if epoch >= o.Epoch {
			next.Term = expect.Term
			if o.Term.Stopped && epoch == o.Epoch && o.Term.Since.Equal(expect.Term.Since) {
				next.Term.Stopped = true // a refresh during the shutdown must not undo its record
			}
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
// A cluster restored from the archive keeps the old ID, but starts above the epoch o.Floor. The uint64 argument
// is the caller's first epoch, or zero if unknown. If that epoch is below o.Floor, the caller's cluster has
// been replaced, and the error wraps [ErrOutlived].
func (o Owner) Check(s store.Store, cluster string, began uint64, keys ...[]byte) error {
	if o.Cluster == cluster && began > 0 && o.Floor > began {
		with := "a node that has not yet recorded its address"
		if len(o.Members) > 0 {
			with = o.MemberList()
		}
		return fmt.Errorf("archive %s: %w: it was bootstrapped from the archive at epoch %d with %s; "+
			"this instance started in epoch %d and can no longer write to the archive; "+
			"stop this instance or give it its own archive; if the other one was a rehearsal or a mistake, "+
			"stop it and restart a node of this one with lsnode run --adopt-archive", s.URL(), ErrOutlived, o.Floor, with, began)
	}
	return o.check(s, cluster, keys...)
}

// The Known method returns the highest epoch that the cluster owning the archive is known to have reached. The
// result is at least 1, because a new cluster may be in epoch 1 before it writes any epoch to the archive's
// cluster.json.
func (o Owner) Known() uint64 { return max(o.Floor, o.Epoch, 1) }

// Renew hands the archive over to a new cluster that is being restored from it. It stores the given epoch in
// cluster.json as the new minimum epoch, [Owner.Floor]. The new cluster must start above that minimum, and
// clusters that started below it lose the right to write.
//
// Two restored clusters must not share epochs. Renew therefore fails unless the new minimum exceeds the old
// one. It also fails if cluster.json has changed since it was read into o.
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

// The Raise method increases [Owner.Floor], the minimum epoch in cluster.json, to the given value. It never
// lowers the minimum. A cluster that started below the minimum may no longer write to the archive.
//
// Restoring a new cluster from the archive normally locks out the old cluster this way. Use Raise for a
// destination that was unreachable during that restore.
func (o Owner) Raise(ctx context.Context, s store.Store, floor uint64) error {
	next := o
	next.Floor = max(o.Floor, floor)
	return write(ctx, s, o, next)
}

// MemberList returns the names and addresses of the cluster's members as a comma-separated list, for use in error
// messages.
func (o Owner) MemberList() string {
	var all []string
	for _, m := range o.Members {
		all = append(all, m.Name+" at "+m.Address)
	}
	return strings.Join(all, ", ")
}
