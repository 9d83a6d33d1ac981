package archiving

import (
	"context"
	"errors"
	"time"

	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/aligned"
	"github.com/lsnode/lsnode/cluster/state"
)

const (
	// proofTimeout limits one attempt, during a token rotation, to make the archive's destinations accept the
	// new cluster token. proofRetryInterval is the delay between attempts.
	proofTimeout       = 30 * time.Second
	proofRetryInterval = time.Second
)

// Keys returns the keys with which this cluster proves that it owns an archive, one per cluster token. The
// first key belongs to the token in use, and is the key with which new destinations are claimed.
func (a *Archives) Keys() (keys [][]byte) {
	for _, t := range a.Cluster.Tokens() {
		keys = append(keys, t.ArchiveKey())
	}
	return keys
}

// RenewProofs runs until ctx is done. During a token rotation, if this node is primary, it updates each
// destination's ownership proof, the token-derived value that shows that the archive belongs to this
// cluster.
func (a *Archives) RenewProofs(ctx context.Context) error {
	for {
		changed := a.Cluster.Changed()
		err := a.renewProofsOnce(ctx)
		a.proofErr.Store(nil)
		if err != nil && ctx.Err() == nil {
			text := err.Error()
			a.proofErr.Store(&text)
			a.Shared.Logger.Warn("cannot renew the archive's ownership proof for the cluster's new token", "error", err,
				"retry_in", proofRetryInterval)
		}
		tick := aligned.After(proofRetryInterval)
		select {
		case <-changed:
			// A change in the cluster state normally triggers the next attempt immediately. After a failure,
			// wait for the retry interval anyway, so that frequent changes do not flood a failing store with
			// requests.
			if err != nil {
				<-tick
			}
		case <-tick:
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			return nil
		}
	}
}

// errSuperseded reports that this node is no longer primary, or that the token rotation has ended or
// changed phase.
var errSuperseded = errors.New("this node is no longer primary, or the token rotation has advanced")

// renewProofsOnce performs the archive's part of a token rotation. It updates the token-derived proof of
// ownership in every destination, and then confirms the update to the cluster. It does nothing unless this node
// is primary and the rotation's current phase still needs that update.
func (a *Archives) renewProofsOnce(ctx context.Context) error {
	r := a.Cluster.State().Rotation()
	if r == nil || !r.WaitsForArchive() || a.Roles.Current() != cluster.RolePrimary {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, proofTimeout)
	defer cancel()
	// Update every archive destination for the token rotation, and let the rotation proceed only if all updates
	// succeed. A destination that knows only the old token would reject this cluster afterward.
	all, errs := true, []error(nil)
	for _, s := range a.destinations {
		done, err := a.renewProof(ctx, r, s.url)
		all, errs = all && done, append(errs, err)
	}
	if err := errors.Join(errs...); err != nil || !all {
		return err
	}
	return a.Cluster.Keys.ConfirmArchive(ctx, r)
}

// renewProof updates one archive destination during a rotation of the cluster's token. Early in the rotation,
// it makes the destination accept the new token as proof of ownership. In the last phase, it revokes the old
// token.
//
// It returns false and no error if it is too early or too late: this node has not loaded the tokens yet, is no
// longer primary, or the rotation has moved on.
func (a *Archives) renewProof(ctx context.Context, r *state.Rotation, url string) (done bool, err error) {
	var old, next []byte
	for _, t := range a.Cluster.Tokens() {
		switch t.KeyID() {
		case r.From:
			old = t.ArchiveKey()
		case r.To:
			next = t.ArchiveKey()
		}
	}
	if next == nil || old == nil && r.Phase == state.RotationUse {
		return false, nil
	}
	st, err := a.OpenStore(ctx, url)
	if err != nil {
		return false, err
	}
	checkCurrent := func() error {
		now := a.Cluster.State().Rotation()
		if now == nil || now.To != r.To || now.Phase != r.Phase || a.Roles.Current() != cluster.RolePrimary {
			return errSuperseded
		}
		return nil
	}
	renew := owner.Share
	if r.Phase == state.RotationRetire {
		renew = owner.Retire
	}
	err = renew(ctx, st, a.Cluster.ID(), a.Cluster.State().Began(), old, next, checkCurrent)
	if errors.Is(err, errSuperseded) {
		return false, nil
	}
	return err == nil, err
}
