// Package listener provides helpers for a node's servers. [LimitConns] limits the connections of an HTTP
// server, because each uses a file descriptor and a node that runs out of them cannot write its log. [Inbox] is
// a listener for connections that were accepted elsewhere, such as on the node-to-node port.
package listener

import (
	"crypto/tls"
	"net"
	"net/http"
	"sync"
)

// LimitConns limits srv to maxConns connections. It sets srv.ConnState and must be called before the server
// starts serving. When a new connection exceeds the limit, the connection that has been idle the longest is
// closed. If no older connection is idle, the new connection itself is closed. Hijacked connections no longer
// count, because their handler has taken them over.
func LimitConns(srv *http.Server, maxConns int) { srv.ConnState = NewLimit(maxConns).Track }

// Limit enforces [LimitConns] for one server, and can also count connections that the server does not track.
// It is safe for concurrent use.
type Limit struct {
	maxConns int

	mu sync.Mutex
	// For each connection, the value of idleSeq when it became idle, or 0 while it is active. Guarded by mu.
	conns    map[net.Conn]uint64
	idleSeq  uint64 // incremented whenever a connection opens or becomes idle; guarded by mu
	reserved int    // number of untracked connections; guarded by mu
}

// NewLimit returns a limit of maxConns connections.
func NewLimit(maxConns int) *Limit { return &Limit{maxConns: maxConns, conns: map[net.Conn]uint64{}} }

// Reserve counts an untracked connection, such as a hijacked one, until Release is called. It returns false
// and counts nothing if the given number of reservations already exist.
func (c *Limit) Reserve(most int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.reserved >= most {
		return false
	}
	c.reserved++
	c.evictLocked()
	return true
}

// Release ends one reservation.
func (c *Limit) Release() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reserved--
}

// Track is the server's ConnState hook, which enforces the connection limit. It relies on the server
// reporting each new connection before accepting another.
func (c *Limit) Track(conn net.Conn, state http.ConnState) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, known := c.conns[conn]; !known && state != http.StateNew {
		return // evictLocked has already closed this connection
	}
	switch state {
	case http.StateNew, http.StateIdle:
		c.idleSeq++
		c.conns[conn] = c.idleSeq
	case http.StateActive:
		c.conns[conn] = 0
	case http.StateHijacked, http.StateClosed:
		delete(c.conns, conn)
	}
	if state == http.StateNew {
		c.evictLocked()
	}
}

// evictLocked closes the connection that has been idle the longest, if the limit is exceeded. A new connection
// counts as idle, so it is the one that gets closed if all older connections are busy.
func (c *Limit) evictLocked() {
	if len(c.conns)+c.reserved <= c.maxConns {
		return
	}
	var longest net.Conn
	for conn, since := range c.conns {
		if since != 0 && (longest == nil || since < c.conns[longest]) {
			longest = conn
		}
	}
	if longest == nil {
		return
	}
	delete(c.conns, longest)
	if secure, ok := longest.(*tls.Conn); ok {
		longest = secure.NetConn() // skip the TLS close alert, which the peer could block
	}
	_ = longest.Close() // the server notices the close and cleans up
}
