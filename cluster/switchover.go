package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/internal/succession"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/backoff"
)

// A switchover that names no target prefers the voter that [successorSearch.compare] ranks highest. It waits up to
// one lease duration for that voter to catch up, plus preferredWait unless the primary is leaving. Writes continue
// meanwhile.
const preferredWait = 2 * time.Second

// switchoverTimeout limits a switchover, including the promotion of the new primary.
const switchoverTimeout = time.Minute

// Switchover makes another voter primary without losing a commit. The to argument is the target's name or ID.
// If it is empty, Switchover chooses among the eligible, caught-up voters, preferring free disk space, then
// a working application, then access to the archive, then a high priority. Switchover may be called on any node,
// and returns once the new primary is promoted.
//
// In a cluster of two hosts, only the primary votes. Switchover moves that vote too, and returns once the old
// primary may be switched off.
//
// If the databases cannot be handed over, the old primary keeps its role. A target whose disk is full is
// rejected while the primary or another eligible voter has free space.
func (c *Cluster) Switchover(ctx context.Context, to string) error {
	if err := c.requestSwitchover(ctx, to, c.switchover); err != nil {
		return err
	}
	return c.awaitVoteMoved(ctx)
}

// StepDown hands the primary role to the best voter, because this primary is about to stop or leave the
// cluster. It prefers a voter with free disk space, but accepts a full disk as a last resort.
// [Cluster.Switchover] would instead keep a primary that has free space.
func (c *Cluster) StepDown(ctx context.Context) error {
	return c.requestSwitchover(ctx, "", func(ctx context.Context, _ member.IDRequest) (member.Empty, error) {
		return c.switchTo(ctx, "", true, state.CauseSwitchover)
	})
}

// FailOverArchive is like [Cluster.Switchover] to the node with the given ID, and records [state.CauseArchive] in the
// history. It fails unless this node is the primary, so a late call cannot depose a successor.
func (c *Cluster) FailOverArchive(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, switchoverTimeout)
	defer cancel()
	epoch := c.State().Primary.Epoch
	if _, err := c.switchTo(ctx, id, false, state.CauseArchive); err != nil {
		return err
	}
	return c.awaitSuccessor(ctx, epoch, id, false)
}

// requestSwitchover runs the switchover and waits for the new primary. If this node is the Raft leader, the
// local callback performs the switchover. Otherwise the request is forwarded to the leader.
func (c *Cluster) requestSwitchover(ctx context.Context, to string,
	local func(context.Context, member.IDRequest) (member.Empty, error)) error {
	target := ""
	if to != "" {
		n, ok := c.State().Find(to)
		if !ok {
			return fmt.Errorf("switch over to %s: %w; lsnode status lists the members", to, member.ErrUnknownNode)
		}
		target = n.ID
	}
	// Do not retry the switchover request, because the first attempt may already have succeeded. The new
	// primary would reject a retry that names it as the target. A retry without a target would cause a second
	// switchover.
	before := c.State().Primary
	if before.Node == target && target != "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, switchoverTimeout)
	defer cancel()
	if _, err := member.AtLeader(ctx, c.Member, "", methodSwitchover, member.IDRequest{ID: target},
		local); err != nil {
		if target != "" && c.promotedMeanwhile(ctx, target, err) {
			return nil
		}
		return err
	}
	return c.awaitSuccessor(ctx, before.Epoch, target, before.Node == c.Self() && c.abstains())
}

// promotedMeanwhile reports whether the target of a failed switchover has become primary anyway, through a
// concurrent switchover or failover. If the switchover's error suggests such a change of primary, it waits a
// limited time for the change to reach this node. For other errors, it returns false immediately.
func (c *Cluster) promotedMeanwhile(ctx context.Context, target string, err error) bool {
	wait := c.Timing().Lease + preferredWait // a change of primary may be in progress
	switch {
	case errors.Is(err, member.ErrIsPrimary): // the request reached the target, which is already primary
		wait = c.Patience()
	case !member.Retryable(err) || errors.Is(err, member.ErrUnreachable):
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	return c.Await(ctx, func(s *state.State) bool { return s.Primary.Node == target }) == nil
}

// awaitSuccessor blocks until this node knows of a primary whose epoch is higher than the given one. It fails
// if a target was requested and another node became primary.
func (c *Cluster) awaitSuccessor(ctx context.Context, epoch uint64, target string, stopping bool) error {
	var p state.Primary
	if stopping {
		// Wait only while an election makes progress: a candidate renews its lease.
		var cancel context.CancelFunc
		ctx, cancel = context.WithCancel(ctx)
		defer cancel()
		go func() {
			for backoff.Sleep(ctx, c.Timing().Lease) && c.Hears(c.Leader(), c.Timing().Lease) {
			}
			cancel()
		}()
	}
	if err := c.Await(ctx, func(s *state.State) bool { p = s.Primary; return p.Epoch > epoch }); err != nil {
		return fmt.Errorf("switch over to %s: leadership was handed over, but it is not primary yet: %w", c.NameOf(target),
			err)
	}
	if target != "" && p.Node != target {
		return fmt.Errorf("switch over to %s: leadership was handed over, but %s became primary", c.NameOf(target),
			c.NameOf(p.Node))
	}
	return nil
}

// switchover handles a switchover request on the Raft leader. It fails unless this node is the primary.
func (c *Cluster) switchover(ctx context.Context, r member.IDRequest) (member.Empty, error) {
	return c.switchTo(ctx, r.ID, false, state.CauseSwitchover)
}

// switchTo hands the primary role to the node whose ID is the wanted argument, or to the best node if that
// argument is empty. The leaving flag means that this node is about to stop or leave the cluster.
func (c *Cluster) switchTo(ctx context.Context, wanted string, leaving bool, cause state.Cause) (member.Empty, error) {
	term, err := c.currentTerm()
	if err != nil {
		return member.Empty{}, fmt.Errorf("switch over: %w", err)
	}
	if heir, ok := c.secondHost(); ok && !leaving && (wanted == "" || wanted == heir.ID) {
		defer term.voters.Leave()()
		if err := term.shareVote(ctx, heir); err != nil {
			return member.Empty{}, fmt.Errorf("switch over: %w", err)
		}
	}
	target, search := "", term.newSearch(leaving)
	preferUntil := time.Now().Add(c.Timing().Lease + preferredWait)
	if leaving {
		preferUntil = preferUntil.Add(-preferredWait)
	}
	for {
		err = term.voters.AwaitCaughtUp(ctx, func() error {
			search.survey(ctx, c.VotingHosts())
			target, err = search.choose(wanted, time.Now().Before(preferUntil))
			return err
		})
		if err != nil {
			return member.Empty{}, fmt.Errorf("switch over: %w", err)
		}
		if !c.prepareSuccessor(ctx, target, search.allRespond()).Declines {
			break
		}
		search.declined[target] = true
	}
	undo, err := c.allowDuringPause(ctx, target)
	if err != nil {
		return member.Empty{}, fmt.Errorf("switch over: %w", err)
	}
	s := &switchRequest{ctx: ctx, target: target, cause: cause, done: make(chan error, 1)}
	select {
	case term.switches <- s:
	case <-term.voters.Done():
		undo()
		return member.Empty{}, fmt.Errorf("switch over: %w", member.ErrNoPrimary)
	case <-ctx.Done():
		undo()
		return member.Empty{}, fmt.Errorf("switch over: another switchover is in progress: %w", ctx.Err())
	}
	// No timeout is needed: the primary always sends a result, and it aborts the switchover when ctx is done.
	if err = <-s.done; err != nil {
		undo()
	}
	return member.Empty{}, err
}

// prepareSuccessor asks the target to prepare for Raft leadership now, which shortens the time without a
// writer. Errors are only logged: the switchover works without this step.
// The target dials all voters, so the wait is brief unless all of them respond.
func (c *Cluster) prepareSuccessor(ctx context.Context, target string, allRespond bool) (response prepareResponse) {
	timeout := c.Timing().Renewal
	if allRespond {
		timeout = c.Timing().Lease
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := c.Call(ctx, target, methodPrepare, member.Empty{}, &response); err != nil {
		c.logger.Debug("prepare a node for promotion", "node", c.NameOf(target), "error", err)
	}
	return response
}

type prepareResponse struct {
	Declines bool `json:"declines,omitempty"` // the node would not accept the primary role
}

func (c *Cluster) handlePrepare(ctx context.Context, _ string, _ member.Empty) (prepareResponse, error) {
	if data := c.currentData(); data != nil && data.NoPromote() {
		return prepareResponse{Declines: true}, nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.Timing().Lease) // outlasts an impatient caller
	defer cancel()
	c.Raft.Prepare(ctx)
	return prepareResponse{}, nil
}

// notifyFenced tells the voting hosts that no primary of the given epoch or an earlier one can write anymore.
// This lets them elect a new primary without waiting for the lease to expire. The last argument, if not zero,
// tells them how the term ended.
//
// notifyFenced waits at most one lease renewal interval for responses. A voter that misses the notice waits for
// the lease as usual.
func (c *Cluster) notifyFenced(ctx context.Context, epoch uint64, last succession.TermEnd) {
	c.voter.Fenced(epoch)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.Timing().Renewal)
	defer cancel()
	var wg sync.WaitGroup
	defer wg.Wait()
	voters := c.VotingHosts()
	for _, v := range voters {
		if v == c.Self() {
			continue
		}
		wg.Go(func() {
			if err := c.Call(ctx, v, succession.MethodFenced, succession.FencedRequest{Epoch: epoch, TermEnd: last},
				nil); err != nil {
				c.logger.Debug("notify a voter that this node is fenced", "node", c.NameOf(v), "error", err)
			}
		})
	}
}
