package rpc

import (
	"context"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/sys/network"
)

// dialTimeout limits one connection attempt, which concurrent callers share. It covers the TCP and TLS handshakes
// with a distant node.
const dialTimeout = 3 * time.Second

// peer is the client's state for one address. It has at most one current connection, which is dialed on
// demand.
type peer struct {
	address string
	dial    Dialer
	ctx     context.Context // canceled by close
	cancel  context.CancelFunc
	wg      sync.WaitGroup // goroutines of dial attempts and links

	mu      sync.Mutex
	link    *link    // current connection, which may have failed; guarded by mu
	attempt *attempt // dial in progress, or nil; guarded by mu
}

// attempt is one dial, shared by all calls that wait for it.
type attempt struct {
	done chan struct{} // closed once link or err is set
	link *link
	err  error
}

func newPeer(address string, dial Dialer) *peer {
	p := &peer{address: address, dial: dial}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	return p
}

// getLink returns the current connection, dialing a new one if necessary.
func (p *peer) getLink(ctx context.Context) (*link, error) {
	p.mu.Lock()
	if p.link != nil && !p.link.isLost() {
		defer p.mu.Unlock()
		return p.link, nil
	}
	a := p.attempt
	if a == nil && p.ctx.Err() == nil {
		a = &attempt{done: make(chan struct{})}
		p.attempt = a
		p.wg.Go(func() { p.connect(network.From(ctx), a) })
	}
	p.mu.Unlock()
	if a == nil {
		return nil, fmt.Errorf("%w: %w", ErrUnreachable, ErrClosed)
	}
	select {
	case <-a.done:
		return a.link, a.err
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: %w", ErrUnreachable, ctx.Err())
	}
}

func (p *peer) connect(sockets network.Network, a *attempt) {
	ctx, cancel := context.WithTimeout(network.With(p.ctx, sockets), dialTimeout)
	defer cancel()
	conn, err := p.dial(ctx, p.address)

	p.mu.Lock()
	defer p.mu.Unlock()
	p.attempt = nil
	if err != nil {
		a.err = fmt.Errorf("%w: %w", ErrUnreachable, err)
	} else {
		a.link = newLink(p.ctx, &p.wg, conn)
		p.link = a.link
	}
	close(a.done)
}

// renew detaches the current connection if the outdated function returns true for it. The next call
// redials, and the old connection closes once its pending calls complete.
func (p *peer) renew(outdated func(net.Conn) bool) {
	p.mu.Lock()
	l := p.link
	if l == nil || !outdated(l.conn) {
		p.mu.Unlock()
		return
	}
	p.link = nil
	p.mu.Unlock()
	l.retire()
}

// close closes the connections, cancels any dial, and waits for their goroutines.
func (p *peer) close() {
	p.mu.Lock() // getLink must not start a dial while Wait runs
	p.cancel()
	p.mu.Unlock()
	p.wg.Wait()
}
