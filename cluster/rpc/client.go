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

// Dialer makes connections to peers: a mux's Dial for [Protocol], say. The
// address is what was given to [Client.Call].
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

// Call sends a request to the node at address, with the JSON of in as its body,
// and unmarshals the response into out, unless that is nil. It returns when ctx
// ends at the latest; ctx should have a deadline, since a method may hold its
// answer back. The errors are told apart in the package's comment; an error that
// wraps ctx's leaves open whether the peer has got the request.
func (c *Client) Call(ctx context.Context, address, method string, in, out any) error {
	return c.CallParts(ctx, address, method, in, nil, out)
}

// CallParts is Call for a method whose answer may come in [Parts]: part gets the JSON
// of each as soon as it has arrived, one after the other, and must not wait, since
// nothing else comes over the connection meanwhile. It may still be running, for the last
// time, when CallParts returns because ctx has ended.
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

// Subscribe is CallParts for a long-running method that only reports and may be called again at any time. When
// [Client.Renew] replaces the connection, the call restarts on the new one instead of keeping the old one open.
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
	for retry := true; retry; retry = errors.Is(err, errRetired) { // nothing was sent, or the call is restartable
		link, cerr := peer.connected(ctx)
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

// Renew replaces the connections that are outdated: calls go over new ones from now
// on, and the old ones end once their calls are answered.
func (c *Client) Renew(outdated func(net.Conn) bool) {
	c.mu.Lock()
	peers := slices.Collect(maps.Values(c.peers))
	c.mu.Unlock()
	for _, p := range peers {
		p.renew(outdated)
	}
}

// Close ends all calls and waits for the client's goroutines.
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
