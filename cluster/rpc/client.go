package rpc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"time"
)

// Dialer opens a connection to a peer; see [MuxDialer]. The address is the one passed to [Client.Call].
type Dialer func(ctx context.Context, address string) (net.Conn, error)

// Client calls methods of other nodes. Its methods are safe for concurrent use.
type Client struct {
	dial Dialer

	mu     sync.Mutex
	peers  map[string]*peer // by address; guarded by mu
	closed bool             // guarded by mu
}

// NewClient returns a client that connects when it is first used.
func NewClient(dial Dialer) *Client {
	return &Client{dial: dial, peers: make(map[string]*peer)}
}

// Call sends a JSON request to the node at address, and unmarshals the response into out unless out is nil. It
// returns at the latest when ctx is done. ctx should have a deadline, because a method may block.
//
// After a timeout or cancellation, the peer may still have received the request. The package comment describes
// the other errors.
func (c *Client) Call(ctx context.Context, address, method string, in, out any) error {
	return c.CallParts(ctx, address, method, in, nil, out)
}

// CallParts is like Call for a method that may stream its response as [Parts]. The part callback receives the
// JSON of each part as it arrives, in order. It must not block, because it runs on the connection's read loop.
// If CallParts returns early, for example because ctx is done, one last callback may still be running.
func (c *Client) CallParts(ctx context.Context, address, method string, in any, part func(body []byte), out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return fmt.Errorf("call %s: %w", method, err)
	}
	body, err = c.roundTrip(ctx, address, method, body, part, false)
	if err != nil {
		return fmt.Errorf("call %s at %s: %w", method, address, err)
	}
	if out == nil {
		return nil
	}
	if err := json.Unmarshal(body, out); err != nil {
		return fmt.Errorf("call %s at %s: decode response: %w", method, address, err)
	}
	return nil
}

// Subscribe is like CallParts for a long-running method that has no side effects and may be called again at
// any time. When [Client.Renew] replaces the connection, the call restarts on the new one instead of
// keeping the old one open.
func (c *Client) Subscribe(ctx context.Context, address, method string, in any, part func(body []byte)) error {
	body, err := json.Marshal(in)
	if err == nil {
		_, err = c.roundTrip(ctx, address, method, body, part, true)
	}
	if err != nil {
		return fmt.Errorf("call %s at %s: %w", method, address, err)
	}
	return nil
}

func (c *Client) roundTrip(ctx context.Context, address, method string, body []byte,
	part func([]byte), restartable bool) ([]byte, error) {
	request := frame{kind: kindRequest, name: method, body: body}
	peer, err := c.peer(address)
	if err != nil {
		return nil, err
	}
	var response frame
	// Retry if the connection is being replaced. This is safe, because errRetired is returned only for requests
	// that were never sent or that may be repeated.
	for retry := true; retry; retry = errors.Is(err, errRetired) {
		link, cerr := peer.getLink(ctx)
		if cerr != nil {
			return nil, cerr
		}
		if deadline, ok := ctx.Deadline(); ok {
			request.timeout = time.Until(deadline)
		}
		if restartable {
			response, err = link.callUntilRetired(ctx, request, part)
		} else {
			response, err = link.call(ctx, request, part)
		}
	}
	if err != nil {
		return nil, err
	}
	if response.kind == kindError {
		return nil, &Error{Code: response.name, Message: string(response.body)}
	}
	return response.body, nil
}

// Renew replaces the connections for which the outdated function returns true. New calls use new
// connections, and each old connection is closed once its pending calls complete.
func (c *Client) Renew(outdated func(net.Conn) bool) {
	c.mu.Lock()
	peers := slices.Collect(maps.Values(c.peers))
	c.mu.Unlock()
	for _, p := range peers {
		p.renew(outdated)
	}
}

// Close aborts all calls and waits for the client's goroutines to exit.
func (c *Client) Close() error {
	c.mu.Lock()
	c.closed = true
	peers := c.peers
	c.peers = nil
	c.mu.Unlock()
	for _, p := range peers {
		p.close()
	}
	return nil
}

func (c *Client) peer(address string) (*peer, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, ErrClosed
	}
	p := c.peers[address]
	if p == nil {
		p = newPeer(address, c.dial)
		c.peers[address] = p
	}
	return p, nil
}

// Forget closes the connections to the addresses for which former returns true, and releases their state. Calls in
// progress fail. A later call dials again.
func (c *Client) Forget(former func(address string) bool) {
	var gone []*peer
	c.mu.Lock()
	for address, p := range c.peers {
		if former(address) {
			gone = append(gone, p)
			delete(c.peers, address)
		}
	}
	c.mu.Unlock()
	for _, p := range gone {
		p.close()
	}
}
