package joining

import (
	"context"
	"errors"
	"path/filepath"
	"time"

	"github.com/lsnode/lsnode/cluster/internal/retry"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/secure"
)

// Run tells the leader once what has changed about this node since it
// was last known, and again when no leader has been heard of for a while: a node
// that was removed behind its back finds out in this way. A node at a new address
// is not found by its leader, so it asks whoever it knows to pass that on.
func (j *Joining) Run(ctx context.Context) {
	var (
		p      retry.Pause
		warned time.Time
		failed time.Time // since when nobody could be told; zero: it has worked
	)
	for ctx.Err() == nil {
		changed := j.member.Raft.Changed()
		err := j.announce(ctx)
		switch {
		case err == nil:
			p.Reset()
			failed = time.Time{}
			j.refused.Store(false)
			j.awaitForsaken(ctx)
			continue
		case errors.Is(err, member.ErrRemoved):
			j.member.SetRemoved(member.ErrRemoved)
			return
		case errors.Is(err, member.ErrTwin):
			j.member.SetRemoved(err)
			return
		case errors.Is(err, member.ErrDropped):
			if err = j.setDropped(j.member.Acquaintances()); err == nil {
				return
			}
			j.config.Logger.Error("prepare to join anew", "error", err)
		case errors.Is(err, secure.ErrKeyID):
			j.refused.Store(true)
			if time.Since(warned) > refusedInterval {
				warned = time.Now()
				j.config.Logger.Error("the other nodes refuse this node's token: the cluster's was changed without this node: "+
					"stop it, put the new one, which every other node has in its data dir, in place of its own, and start it again",
					"file", filepath.Join(j.config.DataDir, secure.TokenFile), "error", err)
			}
		case !member.Retryable(err):
			j.config.Logger.Warn("announce this node", "error", err)
		case failed.IsZero():
			failed = time.Now()
		case time.Since(failed) > forsakenWarning && time.Since(warned) > refusedInterval:
			warned = time.Now()
			j.config.Logger.Warn("this node reaches none that knows who leads, and can't follow until it does: "+
				"is a majority of the others up, and may this host open connections to them?", "for", time.Since(failed), "error",
				err)
		}
		p.Wait(ctx, changed)
	}
}

// forsakenWarning is how long a node may reach nobody before it says so.
const forsakenWarning = 5 * time.Second

// refusedInterval is how often a node says that the others refuse its token.
const refusedInterval = time.Minute

// awaitForsaken returns when this node has not known a leader for so long that
// the others would have elected one.
func (j *Joining) awaitForsaken(ctx context.Context) {
	limit := 5*j.member.Timing().Raft + time.Second
	for ctx.Err() == nil {
		changed := j.member.Raft.Changed()
		var forsaken <-chan time.Time // never, as long as there is a leader
		if j.member.Raft.Leader() == "" {
			forsaken = time.After(limit)
		}
		select {
		case <-forsaken:
			return
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// announce is one try of Run.
func (j *Joining) announce(ctx context.Context) error {
	request := nodeRequest{Node: j.record(), Life: j.member.Life}
	response, err := member.Attempt(ctx, j.member, methodAnnounce, request, j.readdress)
	if err == nil {
		j.member.Confirm(response)
		return nil
	}
	if !member.Retryable(err) {
		return err
	}
	errs := []error{err}
	for _, address := range j.member.Acquaintances() {
		ctx, cancel := context.WithTimeout(ctx, j.member.Patience())
		err := j.member.CallAddress(ctx, address, methodAnnounce, request, &response)
		cancel()
		if err == nil {
			j.member.Confirm(response)
			return nil
		}
		if !member.Retryable(err) {
			return err
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// Refused tells whether other nodes refuse this node's token: the cluster's was
// changed without this node.
func (j *Joining) Refused() bool { return j.refused.Load() }
