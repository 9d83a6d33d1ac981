package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/store"
)

// ErrOutdated means that a restore point may lack commits that an unreadable destination has.
var ErrOutdated = errors.New("the readable archive destination may be outdated")

// mayBeUnmounted reports whether st is a directory that no cluster has claimed. A missing volume looks like that, and its
// content is unknown. Object stores report an error if they are unavailable.
func mayBeUnmounted(ctx context.Context, st store.Store) bool {
	if scheme, _, _ := strings.Cut(st.URL(), ":"); scheme != "file" && scheme != "sftp" {
		return false
	}
	_, err := st.Stat(ctx, layout.ClusterKey)
	return errors.Is(err, store.ErrNotFound)
}

// RequireCurrent returns an error wrapping [ErrOutdated] if another destination could not be read, and may come closer to
// the target than p. A damaged destination does not count, because waiting for it would not help.
func (p *Point) RequireCurrent() error {
	if p.unreadable == nil || p.reachesTarget() {
		return nil
	}
	// The cause is not wrapped, because [Point.Use] would take it for a failure of p's own destination.
	return fmt.Errorf("%w: %s offers transaction %d, but cannot read %v", ErrOutdated, p.Store.URL(), p.Position.TXID, p.unreadable)
}

// reachesTarget reports whether p is known to be exactly the requested state.
func (p *Point) reachesTarget() bool {
	if p.target.TXID != 0 {
		return p.Position.TXID == p.target.TXID
	}
	hasLaterCommits := !p.Plan.Newest && !p.Plan.Abandoned
	return !p.target.Time.IsZero() && hasLaterCommits && p.Plan.Inexact == nil
}

// conclusive reports whether err shows that a destination cannot restore the target. After any other error, such as a
// timeout, a denied request or a missing key, its content is unknown.
func conclusive(err error) bool {
	if errors.Is(err, store.ErrNotMounted) {
		return false
	}
	return slices.ContainsFunc([]error{ErrNoDatabase, ErrTooEarly, ErrTooLate, ErrBetween, ErrMissing, ErrDamaged,
		store.ErrNotFound, store.ErrDamaged, layout.ErrManifest}, func(target error) bool { return errors.Is(err, target) })
}

// firstInconclusive returns the first failure that leaves a destination's content unknown, or nil.
func firstInconclusive(failures []error) error {
	for _, err := range failures {
		if !conclusive(err) {
			return err
		}
	}
	return nil
}
