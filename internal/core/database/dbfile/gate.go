package dbfile

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/lsnode/lsnode/internal/sys/notify"
	"github.com/lsnode/lsnode/internal/sys/vtime"
	"github.com/lsnode/lsnode/walstream"
)

// ErrPromised indicates that a transaction was rejected because it came from an old primary. This node has
// already joined an election for a newer epoch, or started to follow a newer primary.
var ErrPromised = errors.New("a higher epoch was promised")

// Gate stops transactions from an old primary during an election. Once a node has reported its positions to a
// candidate, it must not log or apply anything from a primary with a lower epoch.
//
// Only the sender's epoch matters, not the epoch in which a transaction was committed.
//
// Gate is safe for concurrent use.
type Gate struct {
	order vtime.Mutex // read-locked while a transaction is being logged and applied

	mu     sync.Mutex
	epoch  walstream.Epoch // highest epoch passed to Promise; guarded by mu
	raised notify.Notifier // notified when epoch grows
}

func NewGate() *Gate { return &Gate{} }

// Promise makes [Gate.Enter] reject lower epochs from now on. It returns once all operations that Enter
// admitted earlier have finished.
func (g *Gate) Promise(epoch walstream.Epoch) {
	g.mu.Lock()
	if epoch > g.epoch {
		g.epoch = epoch
		g.raised.Notify()
	}
	g.mu.Unlock()
	// Wait for transactions that are already being logged or applied. Each of them holds a read lock on this
	// mutex.
	g.order.Lock()
	defer g.order.Unlock()
}

// Enter requests permission to log or apply transactions sent by the primary of the given epoch. It returns
// [ErrPromised] if that primary is outdated, meaning that [Gate.Promise] was called with a higher epoch. On
// success, the caller must call release when done.
func (g *Gate) Enter(epoch walstream.Epoch) (release func(), err error) {
	g.order.RLock()
	g.mu.Lock()
	defer g.mu.Unlock()
	if epoch < g.epoch {
		defer g.order.RUnlock()
		return nil, fmt.Errorf("accept transaction from epoch %d: %w: %d", epoch, ErrPromised, g.epoch)
	}
	return g.order.RUnlock, nil
}

// Refuses reports whether [Gate.Enter] would reject epoch, because [Gate.Promise] was called with a higher
// one.
func (g *Gate) Refuses(epoch walstream.Epoch) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return epoch < g.epoch
}

// WithEpoch returns a context that is canceled once an election makes the given epoch outdated. The caller must
// call cancel.
//
// Use the context when downloading transactions from another node. An election waits until the transactions in
// progress have been applied (see [Gate.Promise]). Without the cancellation, a stalled download could block the
// election.
func (g *Gate) WithEpoch(ctx context.Context, epoch walstream.Epoch) (_ context.Context, cancel context.CancelFunc) {
	ctx, stop := context.WithCancelCause(ctx)
	done := make(chan struct{})
	go func() { // exits when cancel is called, at the latest
		defer close(done)
		if g.await(ctx, epoch) {
			stop(ErrPromised)
		}
	}()
	return ctx, func() { stop(nil); <-done }
}

// await blocks until the given epoch is outdated, meaning that [Gate.Promise] has announced a higher one. It
// returns false if ctx is done first.
func (g *Gate) await(ctx context.Context, epoch walstream.Epoch) bool {
	for {
		g.mu.Lock()
		raised, higher := g.raised.Next(), g.epoch > epoch
		g.mu.Unlock()
		if higher {
			return true
		}
		select {
		case <-raised:
		case <-ctx.Done():
			return false
		}
	}
}
