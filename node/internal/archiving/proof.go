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
	// proveWait bounds one attempt to renew the archive's proof, proveRetry is how
	// long it takes until the next.
	proveWait  = 30 * time.Second
	proveRetry = time.Second
)

// Keys returns the keys by which an archive may be proved to be this
// cluster's, the one to prove it with first.
func (a *Archives) Keys() (keys [][]byte) {
	for _, t := range a.Cluster.Tokens() {
		keys = append(keys, t.ArchiveKey())
	}
	return keys
}

// Prove renews the archive's proof, while this node is primary, as a change of
// the cluster's token wants it, until ctx ends.
func (a *Archives) Prove(ctx context.Context) error {
	for {
		changed := a.Cluster.Changed()
		err := a.proveOnce(ctx)
		a.proving.Store(nil)
		if err != nil && ctx.Err() == nil {
			text := err.Error()
			a.proving.Store(&text)
			a.Shared.Logger.Warn("renew the archive's proof for the cluster's new token", "error", err, "retry_in", proveRetry)
		}
		tick := aligned.After(proveRetry)
		select {
		case <-changed:
			// What changes all the time must not make a store that fails be asked as often.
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

// errSuperseded says that somebody else has to renew the proof, or has.
var errSuperseded = errors.New("this node is not primary any more, or the change is further")

// proveOnce does what there is to do at the moment.
func (a *Archives) proveOnce(ctx context.Context) error {
	r := a.Cluster.State().Rotation()
	if r == nil || !r.WaitsForArchive() || a.Roles.Now() != cluster.RolePrimary {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, proveWait)
	defer cancel()
	// All places are waited for: one that still had the old proof would be shut to this cluster.
	all, errs := true, []error(nil)
	for _, s := range a.places {
		done, err := a.renewProof(ctx, r, s.url)
		all, errs = all && done, append(errs, err)
	}
	if err := errors.Join(errs...); err != nil || !all {
		return err
	}
	return a.Cluster.Keys.ConfirmArchive(ctx, r)
}

// renewProof makes the proof of a place of the archive what a phase wants. It is not done while this
// node has not taken the phase's tokens.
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
	still := func() error {
		now := a.Cluster.State().Rotation()
		if now == nil || now.To != r.To || now.Phase != r.Phase || a.Roles.Now() != cluster.RolePrimary {
			return errSuperseded
		}
		return nil
	}
	renew := owner.Share
	if r.Phase == state.RotationRetire {
		renew = owner.Retire
	}
	err = renew(ctx, st, a.Cluster.ID(), a.Cluster.State().Began(), old, next, still)
	if errors.Is(err, errSuperseded) {
		return false, nil
	}
	return err == nil, err
}
