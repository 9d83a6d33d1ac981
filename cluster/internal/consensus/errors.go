package consensus

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"

	"github.com/hashicorp/raft"
)

var (
	// ErrNotLeader is wrapped when a change is requested on a node that is not the leader or is transferring
	// leadership, or when another membership change came first. The change will never take effect, and may be retried.
	ErrNotLeader = errors.New("node is not the cluster's leader")
	// ErrUnknown is wrapped when the outcome of an operation is unknown, because the leadership ended, the
	// caller's context ended, or Raft was closed first. A proposed change may still be committed.
	ErrUnknown = errors.New("outcome is unknown")
	// ErrTarget is wrapped when the target of a leadership transfer is not a voter, does not respond, or does
	// not catch up in time.
	ErrTarget = errors.New("node cannot take over")
	// ErrClosed is wrapped by operations that fail because Close was called before or during them.
	ErrClosed = errors.New("raft is closed")

	errNoAddress = errors.New("address is unknown")
)

// classify maps Raft's errors to this package's errors.
func classify(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return fmt.Errorf("%w: %w", ErrNotLeader, err)
	case strings.HasPrefix(err.Error(), "configuration changed since"): // Raft has no sentinel for this error
		return fmt.Errorf("%w in that configuration: %w", ErrNotLeader, err)
	case errors.Is(err, raft.ErrLeadershipLost), errors.Is(err, raft.ErrAbortedByRestore):
		return fmt.Errorf("%w: %w", ErrUnknown, err)
	case errors.Is(err, raft.ErrRaftShutdown):
		return fmt.Errorf("%w: %w", ErrClosed, ErrUnknown)
	}
	return err
}

// outcome is future.Error, but also returns when Close is called. Raft never completes a future that is still queued
// at shutdown. Its futures have an exported field for that case, but only some have it set, and their types are
// unexported.
func (c *Consensus) outcome(future raft.Future) error {
	if field := reflect.Indirect(reflect.ValueOf(future)).FieldByName("ShutdownCh"); field.CanSet() {
		field.Set(reflect.ValueOf(c.closed))
	}
	return future.Error()
}

// await runs a Raft operation, which takes no context, and waits until it finishes, ctx is done, or Close
// is called. The operation must wait for futures with [Consensus.outcome], so that its goroutine ends too.
func (c *Consensus) await(ctx context.Context, operation func() error) error {
	done := make(chan error, 1)
	go func() { done <- operation() }()
	select {
	case err := <-done:
		return classify(err)
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", ErrUnknown, ctx.Err())
	case <-c.closed:
		return fmt.Errorf("%w: %w", ErrClosed, ErrUnknown)
	}
}
