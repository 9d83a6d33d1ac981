package proxy

// A request that has been written to a dead primary's idle connection gets status 502, because it cannot be resent. A request
// that is still unsent can go to the next primary. So requests wait while the primary is silent.
//
// Heartbeats are also late if the primary is only slow. A new connection for each request would slow it down further, so
// the waiting requests share one handshake. If that succeeds, they use the idle connections again.

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/internal/sys/background"
	"github.com/lsnode/lsnode/internal/sys/backoff"
)

// contactLifetime is how long a response or a handshake counts as evidence that the primary is alive.
const contactLifetime = 300 * time.Millisecond

// primaryContact is the proxy's own evidence about the primary, besides the heartbeats. It is safe for concurrent use.
type primaryContact struct {
	probing chan struct{}               // has capacity 1, and is full while a request probes the primary
	failure atomic.Pointer[failedProbe] // the latest one, or nil

	mu   sync.Mutex
	node string    // guarded by mu
	at   time.Time // when that node last responded or completed a handshake; guarded by mu
}

// failedProbe is a failed attempt to connect to a silent primary.
type failedProbe struct {
	node string
	err  error
}

// record notes that the given primary is alive.
func (c *primaryContact) record(node string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.node, c.at = node, time.Now()
}

// isRecent reports whether the given node was alive within contactLifetime.
func (c *primaryContact) isRecent(node string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.node == node && time.Since(c.at) < contactLifetime
}

// isSilent reports whether the given primary may be dead.
func (p *Proxy) isSilent(primary string) bool {
	return !p.contact.isRecent(primary) && p.cfg.Cluster.MissesHeartbeats(primary)
}

// awaitContact blocks while the given primary is silent. It returns an error if that node is unreachable or is no longer the
// primary, or if ctx is done first.
func (p *Proxy) awaitContact(ctx context.Context, primary string) error {
	if !p.isSilent(primary) {
		return nil
	}
	earlier := p.contact.failure.Load()
	select {
	case p.contact.probing <- struct{}{}:
		defer func() { <-p.contact.probing }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if !p.isSilent(primary) {
		return nil
	}
	if failure := p.contact.failure.Load(); failure != earlier && failure.node == primary {
		return failure.err
	}
	err := p.probe(ctx, primary)
	if err != nil && ctx.Err() == nil {
		p.contact.failure.Store(&failedProbe{node: primary, err: err})
		p.peerTransport.closeIdleTo(primary) // if the host restarts, they would look open until a request is written
	}
	return err
}

// probe connects to a silent primary, and returns nil once that node has proved to be alive in any way.
func (p *Proxy) probe(ctx context.Context, primary string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	replaced := func() bool { return p.cfg.Cluster.View().Primary != primary }
	// After packet loss, a heartbeat may arrive long before the kernel repeats the connection attempt.
	defer background.Run(func(watching context.Context) {
		for p.isSilent(primary) && !replaced() && backoff.Sleep(watching, maxRetryInterval) {
		}
		cancel()
	})()
	conn, err := p.peerTransport.dial(ctx, primary)
	switch {
	case err == nil:
		p.contact.record(primary)
		p.peerTransport.idle.put(newUpstreamConn(conn, primary))
		return nil
	case replaced():
		return errPrimaryChanged
	case !p.isSilent(primary):
		return nil
	}
	return fmt.Errorf("the primary has missed its heartbeats: %w", err)
}
