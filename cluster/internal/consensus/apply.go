package consensus

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// Apply proposes a command, waits until it is committed and applied on this node, and returns the state
// machine's result. It must be called on the leader. [ErrNotLeader] means that the command will never be
// applied; [ErrUnknown] means that it may be.
func (c *Consensus) Apply(ctx context.Context, command []byte) (any, error) {
	var future raft.ApplyFuture
	err := c.propose(ctx, func() raft.Future {
		future = c.raft.Apply(command, timeLeft(ctx))
		return future
	})
	if err != nil {
		return nil, fmt.Errorf("apply command: %w", err)
	}
	return future.Response(), nil
}

// propose calls the given function, which appends to Raft's log, and waits for the outcome. During a leadership
// transfer it returns ErrNotLeader without calling the function.
func (c *Consensus) propose(ctx context.Context, begin func() raft.Future) error {
	return c.await(ctx, func() error {
		if !c.proposalMu.TryRLock() {
			return fmt.Errorf("%w: a leadership transfer is in progress", ErrNotLeader)
		}
		defer c.proposalMu.RUnlock()
		return c.outcome(begin())
	})
}

// Barrier waits until all previously committed entries are applied on this node. It must be called on the
// leader.
func (c *Consensus) Barrier(ctx context.Context) error {
	if err := c.propose(ctx, func() raft.Future { return c.raft.Barrier(timeLeft(ctx)) }); err != nil {
		return fmt.Errorf("wait for barrier: %w", err)
	}
	return nil
}

// Status holds Raft's term and log indexes, for status output and metrics.
type Status struct {
	Term      uint64 // current election term
	LastIndex uint64 // index of the last log entry
	Committed uint64 // index of the last entry known to be committed
	Applied   uint64 // index of the last entry passed to the state machine
}

// Status returns the current term and log indexes.
func (c *Consensus) Status() Status {
	return Status{
		Term:      c.raft.CurrentTerm(),
		LastIndex: c.raft.LastIndex(),
		Committed: c.raft.CommitIndex(),
		Applied:   c.raft.AppliedIndex(),
	}
}

// timeLeft returns the time until ctx's deadline. Without a deadline it returns 0, which Raft treats as no
// timeout.
func timeLeft(ctx context.Context) time.Duration {
	deadline, ok := ctx.Deadline()
	if !ok {
		return 0
	}
	return max(time.Until(deadline), time.Millisecond)
}
