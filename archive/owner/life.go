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

// ErrOutlived: the cluster has begun anew from the archive since, somewhere else.
var ErrOutlived = errors.New("this cluster was begun anew from its archive, which goes on with that one")

// Expect is what a primary expects of an archive. The zero value is nothing.
type Expect struct {
	There bool // it has written there, so that the archive must be somebody's
	// Fresh is the age at which an owner is written anew, since a store's own rules may delete what is old; 0: never.
	Fresh time.Duration
	// Recovery is the last one of the primary's cluster.
	Recovery Recovery
}

// Keep is [Claim] by the primary of an epoch, in a cluster that began in another: that of the oldest
// term it knows of, since a recovery may have brought it above any floor. It also has the archive say
// where the members are, so that who would begin the cluster anew can ask them first. [ErrOutlived]:
// somebody has, whom they did not hear. [ErrNone]: the archive is nobody's, against expectation, and
// nothing was written. [*BeyondError]: the archive is the cluster's, from a later epoch on. With each
// epoch the archive's owner changes, so that nobody begins anew below one that has come meanwhile.
func Keep(ctx context.Context, s store.Store, cluster string, began, epoch uint64, members []Member, expect Expect,
	keys ...[]byte) error {
	var err error
	for range renewTries {
		o, rerr := Read(ctx, s)
		none := errors.Is(rerr, ErrNone) && len(keys) > 0 && !expect.There
		if rerr != nil && !none {
			return rerr
		}
		next := o
		if none {
			next = Owner{Cluster: cluster}.provedBy(keys[0])
		} else if err := o.Check(s, cluster, began, keys...); err != nil {
			return err
		}
		next, beyond := next.settle(expect.Recovery, epoch)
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

// Check returns nil if the archive, as it was read, is the cluster's by any of these keys, and has
// not gone on without it since it began; zero: when that was is not known yet. Otherwise it is a
// [*ForeignError], or wraps [ErrOutlived].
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

// Known returns the highest epoch that the archive's owner tells of. Of a cluster that has just begun it
// is one that is to come.
func (o Owner) Known() uint64 { return max(o.Floor, o.Epoch, 1) }

// Renew has the archive go on with a cluster that begins anew from it, with epochs above floor,
// unless somebody has changed its owner since that was read. The floor has to be above the one that
// there is: who has set that may be alive.
func (o Owner) Renew(ctx context.Context, s store.Store, floor uint64) error {
	if floor <= o.Floor {
		return fmt.Errorf("begin anew from archive %s above epoch %d: it goes on above epoch %d already", s.URL(), floor,
			o.Floor)
	}
	next := o
	next.Floor, next.Members = floor, nil // its primary will name them
	next.Recovered, next.RecoveredAt, next.Refused = 0, time.Time{}, 0
	return write(ctx, s, o, next)
}

// Raise has the archive go on above an epoch, as another one of the same cluster does that was there
// when the cluster began anew. The members stay.
func (o Owner) Raise(ctx context.Context, s store.Store, floor uint64) error {
	next := o
	next.Floor = max(o.Floor, floor)
	return write(ctx, s, o, next)
}

// Places tells people where the members are.
func (o Owner) Places() string {
	var all []string
	for _, m := range o.Members {
		all = append(all, m.Name+" at "+m.Address)
	}
	return strings.Join(all, ", ")
}
