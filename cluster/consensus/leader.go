package consensus

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lsnode/lsnode/cluster/archivevoter"
)

// Lead waits until this node leads, and returns a context that ends when that
// leadership does, or this node's Raft is closed. A leadership that came and
// went since the last call is not seen; one that a caller holds the context of
// never ends unseen.
func (c *Consensus) Lead(ctx context.Context) (context.Context, error) {
	for {
		current, changed := c.leadership.get()
		if current != nil && current.Err() == nil {
			return current, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-c.closed:
			return nil, ErrClosed
		}
	}
}

// Leading returns the context of this node's leadership, as [Consensus.Lead] does, or nil if it
// does not lead.
func (c *Consensus) Leading() context.Context {
	current, _ := c.leadership.get()
	return current
}

// Leader returns the ID of the node that leads as far as this one knows, or "".
func (c *Consensus) Leader() string {
	_, id := c.raft.LeaderWithID()
	return string(id)
}

// IsLeader tells whether this node leads as far as it knows.
func (c *Consensus) IsLeader() bool { return c.Leading() != nil }

// Changed returns a channel that is closed at the next change of [Consensus.Leader]
// or [Consensus.IsLeader]. Get it before looking at them.
func (c *Consensus) Changed() <-chan struct{} {
	_, changed := c.leadership.get()
	return changed
}

// VerifyLeader asks a majority whether this node still leads.
func (c *Consensus) VerifyLeader(ctx context.Context) error {
	if err := c.await(ctx, func() error { return c.raft.VerifyLeader().Error() }); err != nil {
		return fmt.Errorf("verify leadership: %w", err)
	}
	return nil
}

// TransferTo hands leadership to a voter, or, with an empty ID, to any that
// answers, within about the election timeout. It returns nil once this node does
// not lead any more: as a rule because the other was elected, which
// [Consensus.Leader] tells a moment later. After an error it may still lead;
// [ErrTarget] says that nobody was asked to stand. Meanwhile changes are refused
// with [ErrNotLeader].
func (c *Consensus) TransferTo(ctx context.Context, nodeID string) error {
	c.transferMu.Lock()
	defer c.transferMu.Unlock()
	leading, _ := c.leadership.get()
	target, err := c.target(ctx, nodeID)
	if leading == nil {
		err = ErrNotLeader
	}
	if err == nil {
		// One that hung has not heard yet that it was replaced. Who gets its word would stand against
		// the one that leads now.
		err = c.VerifyLeader(ctx)
	}
	if err == nil {
		err = c.await(ctx, func() error { return c.handOver(ctx, leading, target) })
	}
	if err != nil {
		return fmt.Errorf("transfer leadership to %q: %w", nodeID, err)
	}
	return nil
}

// handOver has a voter stand for election once it has all of the log, to which nothing is
// added meanwhile. Raft's own way is not taken: a leader that has tried that twice with one
// that hangs refuses every change from then on, also when it is elected again.
func (c *Consensus) handOver(ctx, leading context.Context, target Member) error {
	c.changes.Lock() // once those under way are done
	defer c.changes.Unlock()
	timeout := c.raft.ReloadableConfig().ElectionTimeout
	replicating, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := c.replicated(replicating, target); err != nil {
		return err
	}
	if err := c.timeoutNow(raft.ServerID(target.ID)); err != nil {
		return err
	}
	again := time.NewTicker(timeout / 4)
	defer again.Stop()
	for over := time.After(timeout); ; {
		select {
		case <-leading.Done():
			return nil
		case <-over:
			return errors.New("it was not elected")
		case <-ctx.Done():
			return ctx.Err()
		case <-again.C: // a heartbeat that came late makes it a follower again
			if c.VerifyLeader(ctx) == nil {
				_ = c.timeoutNow(raft.ServerID(target.ID)) // over says if that can't help
			}
		}
	}
}

// replicated returns once a voter's own main loop has said that its log has the newest entry
// of this node's, and so all before it.
func (c *Consensus) replicated(ctx context.Context, target Member) error {
	term := c.raft.CurrentTerm()
	index, lastTerm, err := c.lastEntry()
	if err != nil {
		return err
	}
	if !c.archive.leads(term) {
		return ErrNotLeader
	}
	header, address, err := c.header(raft.ServerID(target.ID))
	if err != nil {
		return err
	}
	request := &raft.AppendEntriesRequest{RPCHeader: header, Term: term, PrevLogEntry: index, PrevLogTerm: lastTerm}
	for {
		var answer raft.AppendEntriesResponse
		err := c.await(ctx, func() error {
			return c.transport.NetworkTransport.AppendEntries(raft.ServerID(target.ID), address, request, &answer)
		})
		switch {
		case err == nil && answer.Success:
			return nil
		case err == nil && answer.Term > term:
			return ErrNotLeader
		}
		select {
		case <-time.After(time.Millisecond): // the entry is on its way
		case <-ctx.Done():
			return fmt.Errorf("%w: it has not got the newest changes in time", ErrTarget)
		}
	}
}

// target returns the voter that is meant. One that does not answer heartbeats
// could not be elected; the attempt would only hold up all changes for a while.
// A leader that was elected just now has sent none yet, so they are waited for.
func (c *Consensus) target(ctx context.Context, nodeID string) (Member, error) {
	if !c.IsLeader() {
		return Member{}, ErrNotLeader
	}
	timeout := time.After(c.timing().Heartbeat)
	for {
		beat := c.transport.beat.Next()
		possible := c.others(nodeID)
		for _, m := range possible {
			if c.transport.answers(raft.ServerID(m.ID), c.timing().Heartbeat) {
				return m, nil
			}
		}
		if len(possible) == 0 {
			return Member{}, fmt.Errorf("%w: it is not another voter", ErrTarget)
		}
		select {
		case <-beat:
		case <-timeout:
			return Member{}, fmt.Errorf("%w: it does not answer", ErrTarget)
		case <-ctx.Done():
			return Member{}, ctx.Err()
		}
	}
}

// others returns the voters but this one: that of the ID, or, if it is empty, all of
// them that are no witnesses.
func (c *Consensus) others(nodeID string) []Member {
	return slices.DeleteFunc(c.Configuration(), func(m Member) bool {
		return !m.Voter || archivevoter.Is(m.ID) || m.ID == c.config.Mux.NodeID() || nodeID != "" && m.ID != nodeID ||
			nodeID == "" && c.config.Witness(m.ID)
	})
}
