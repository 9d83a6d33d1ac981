package archiving

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lsnode/lsnode/archive/archiver"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/sealed"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
)

// The primary's verdict describes the store that the primary writes to. Equal URLs do not show that another node
// reaches that store, and neither does the cluster's ID, because archives get copied. A node therefore adopts the
// verdict only after it has read the primary's epoch and newest upload at its own destination.

// errElsewhere means that a destination lacks what the primary has written to its archive.
var errElsewhere = errors.New("the primary does not write to this archive")

// errUnwritable means that a node finds the primary's archive, but cannot write to it.
var errUnwritable = errors.New("this node cannot write to the archive, so backups stop if it becomes primary")

// claim is what the primary claims to have written to a destination. It is comparable.
type claim struct {
	epoch uint64
	key   string // the newest upload of this term
	// If the primary names no upload, the newest position in the replicated state takes its place.
	database string
	folder   walstream.Epoch
	txid     walstream.TXID
}

// reading is the result of checking a claim at this node's destination.
type reading struct {
	epoch uint64
	err   error
}

// mismatch reports whether the reading shows that the destination is not the primary's archive, as opposed to an
// outage. It is false if r is nil.
func (r *reading) mismatch() bool {
	return r != nil && !errors.Is(r.err, errUnwritable) && slices.ContainsFunc([]error{errElsewhere, owner.ErrNone, owner.ErrForeign, owner.ErrOutlived,
		store.ErrNoBucket, store.ErrNotMounted, store.ErrSealed, store.ErrDenied},
		func(target error) bool { return errors.Is(r.err, target) })
}

// qualify returns the state that this node may report, given the verdict of the primary of an epoch. The reading
// may be nil.
func (r *reading) qualify(v verdict, epoch uint64) verdict {
	switch {
	case v.State == api.ArchiveFailing:
	case r.mismatch():
		return verdict{State: api.ArchiveFailing, Reason: "this node cannot find the primary's archive at " +
			"its own destination; give all nodes the same --archive, and access to the same storage: " + r.err.Error()}
	case r != nil && (errors.Is(r.err, errUnwritable) || errors.Is(r.err, errNoIdentity) || errors.Is(r.err, sealed.ErrKeyMismatch)):
		v.State, v.Reason = api.ArchiveFailing, r.err.Error()
	case v.State != api.ArchiveOK:
	case r == nil || r.epoch != epoch:
		v.State, v.Reason = api.ArchiveUnknown, "this node has not yet found the primary's uploads at its own destination"
	case r.err != nil:
		v.State, v.Reason = api.ArchiveUnknown, "this node cannot read its destination: "+r.err.Error()
	}
	return v
}

// withReportedPosition adds the most recently archived position in the replicated state to c.
func (a *Archives) withReportedPosition(c claim, dest *destination) claim {
	var newest archiver.Report
	reports := a.reports()
	for _, name := range a.Cluster.State().Databases {
		if r := a.report(reports, name, dest.index); r.TXID != 0 && !r.Time.Before(newest.Time) {
			newest, c.database, c.folder, c.txid = r, name, r.Epoch, r.TXID
		}
	}
	return c
}

// checkClaim returns nil if st holds what the primary claims. It skips cluster.json unless withOwner is true,
// because the key of an upload includes its epoch.
func (a *Archives) checkClaim(ctx context.Context, st store.Store, dest *destination, c claim, withOwner bool) error {
	ctx, cancel := context.WithTimeout(ctx, vouchTimeout)
	defer cancel()
	if withOwner {
		if err := a.checkOwnedSince(ctx, st, c.epoch); err != nil {
			return err
		}
	}
	if c.key == "" {
		return checkPosition(ctx, st, a.withReportedPosition(c, dest))
	}
	_, err := st.Stat(ctx, c.key)
	if errors.Is(err, store.ErrNotFound) {
		return fmt.Errorf("%w: it lacks %s", errElsewhere, c.key)
	}
	return err
}

// checkOwnedSince returns nil if st belongs to this cluster, and its last primary had the given epoch or a later one.
func (a *Archives) checkOwnedSince(ctx context.Context, st store.Store, epoch uint64) error {
	own, err := owner.Read(ctx, st)
	if err == nil {
		err = own.Check(st, a.Cluster.ID(), a.Cluster.State().Began(), a.Keys()...)
	}
	if err == nil && own.Epoch < epoch {
		err = fmt.Errorf("%w: its last primary was in epoch %d, and the current epoch is %d", errElsewhere, own.Epoch, epoch)
	}
	return err
}

// checkPosition returns nil if st reaches the position in c, or c has none. It lists the largest segments first,
// and of each smaller level only the remainder.
func checkPosition(ctx context.Context, st store.Store, c claim) error {
	folder, reached := layout.EpochFolder(c.database, c.folder, st.Directory()), walstream.TXID(0)
	for _, level := range slices.Backward(layout.Levels()) {
		if reached >= c.txid {
			break
		}
		// A snapshot can end in the middle of a segment, so it must not move the start of the listings.
		all, err := folder.List(ctx, st, level, reached)
		if err != nil {
			return err
		}
		if n := len(all); n > 0 && (all[n-1].Min > 1 || all[n-1].Max >= c.txid) {
			reached = all[n-1].Max
		}
	}
	if reached < c.txid {
		return fmt.Errorf("%w: it lacks transaction %d of %s", errElsewhere, c.txid, c.database)
	}
	return nil
}
