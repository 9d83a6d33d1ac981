package joining

import (
	"context"
	"errors"
	"path/filepath"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/feature"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/sys/backoff"
)

// Run announces this node's address and settings to the leader, retrying until it succeeds. If the leader
// cannot be reached directly, Run asks the known peers to forward the announcement. Forwarding is needed after
// this node's address changes: the leader cannot contact this node, so this node does not know who leads.
//
// Run announces again whenever the address changes or this node has had no leader for a while. From the response, a
// node that missed its own removal learns of it. Run returns when ctx is done or this node is no longer a member.
func (j *Joining) Run(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() { j.stopIfMisplaced(ctx) })
	var (
		p      = backoff.Backoff{Max: time.Second}
		warned time.Time
		// failed is when attempts to reach the leader began to fail with retryable errors. A success resets it
		// to zero.
		failed time.Time
	)
	for ctx.Err() == nil {
		changed, address := j.member.Raft.Changed(), j.member.Address()
		err := j.announce(ctx)
		switch {
		case err == nil:
			p.Reset()
			failed = time.Time{}
			j.refused.Store(false)
			j.awaitOutdated(ctx, address)
			continue
		case errors.Is(err, member.ErrRemoved):
			j.member.SetRemoved(member.ErrRemoved)
			return
		case errors.Is(err, member.ErrTwin):
			j.member.SetRemoved(j.yieldIdentity(err))
			return
		case errors.Is(err, member.ErrDropped):
			if err = j.setDropped(j.member.Acquaintances()); err == nil {
				return
			}
			j.config.Logger.Error("cannot prepare to rejoin the cluster", "error", err)
		case errors.Is(err, member.ErrExpired):
			if err = j.PrepareReturn(); err == nil {
				j.member.SetRemoved(expiredError{})
				return
			}
			j.config.Logger.Error("cannot prepare to rejoin the cluster", "error", err)
		case errors.Is(err, secure.ErrKeyID):
			j.refused.Store(true)
			if time.Since(warned) > announceWarnInterval {
				warned = time.Now()
				j.config.Logger.Error("the other nodes refuse this node's token because the cluster token was rotated without "+
					"this node; "+
					"stop this node, replace its token with the one in another node's data directory, and start it again",
					"file", filepath.Join(j.config.DataDir, secure.TokenFile), "error", err)
			}
		case !member.Retryable(err):
			j.config.Logger.Warn("cannot announce this node", "error", err)
		case failed.IsZero():
			failed = time.Now()
		case time.Since(failed) > unreachableWarnAfter && time.Since(warned) > announceWarnInterval:
			warned = time.Now()
			j.config.Logger.Warn("this node cannot reach any node that knows the leader, so it cannot replicate; "+
				"check that a majority of the other nodes is running and that this host can connect to them", "for",
				time.Since(failed), "error",
				err)
		}
		p.WaitOr(ctx, changed)
	}
}

// unreachableWarnAfter is how long announcements may fail before the node logs a warning.
const unreachableWarnAfter = 5 * time.Second

// announceWarnInterval is the minimum time between log messages about a rejected token or an unreachable
// leader.
const announceWarnInterval = time.Minute

// awaitOutdated blocks until this node has had no leader for longer than an election takes, has moved from the
// announced address, or ctx is done. An ephemeral replica without a leader waits at most reannounceInterval.
func (j *Joining) awaitOutdated(ctx context.Context, announced string) {
	limit := 5*j.member.Timing().Raft + time.Second
	var recheck <-chan time.Time
	if j.config.Node.Ephemeral {
		recheck = time.Tick(reannounceInterval)
	}
	var timeout <-chan time.Time // nil while there is a leader
	for ctx.Err() == nil {
		changed, moved := j.member.Raft.Changed(), j.member.Changed()
		if j.member.Address() != announced {
			return
		}
		if j.member.Raft.Leader() != "" {
			timeout = nil
		} else if timeout == nil {
			timeout = time.After(limit)
		}
		select {
		case <-timeout:
			return
		case <-recheck:
			if timeout != nil {
				return
			}
		case <-changed:
		case <-moved:
		case <-ctx.Done():
		}
	}
}

// announce makes one attempt to send this node's address and settings to the leader. If the direct call fails
// with a retryable error, announce tries to reach the leader through each known peer.
func (j *Joining) announce(ctx context.Context) error {
	request := nodeRequest{Node: j.nodeRecord(), Life: j.member.Life, Cluster: j.member.ID(), FeatureLevel: feature.Current}
	response, err := member.Attempt(ctx, j.member, methodAnnounce, request, j.handleAnnounce)
	if err == nil {
		j.announced(response)
		return nil
	}
	if !member.Retryable(err) {
		return err
	}
	errs := []error{err}
	for _, address := range j.member.Acquaintances() {
		calling, cancel := context.WithTimeout(ctx, j.member.Patience())
		err := j.member.CallAddress(calling, address, methodAnnounce, request, &response)
		cancel()
		if err == nil {
			j.announced(response)
			return nil
		}
		if !member.Retryable(err) {
			// Only this node's own cluster can remove it, and a peer's address may lead to any cluster.
			unproven := j.checkCluster(ctx, address)
			if unproven == nil {
				return err
			}
			err = unproven
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// announced processes the leader's response to this node's announcement.
func (j *Joining) announced(r announceResponse) {
	j.member.Confirm(r.Progress)
	j.noteInbound(r.NoInbound)
}

// Refused reports whether other nodes reject this node's token, because the token was rotated without this
// node.
func (j *Joining) Refused() bool { return j.refused.Load() }
