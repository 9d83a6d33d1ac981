// Package listener bounds how many connections an HTTP server holds. Each takes a file
// descriptor, and a node that has none left can't go on with its log.
package listener

import (
	"crypto/tls"
	"net"
	"net/http"
	"sync"
)

// Bound lets a server that doesn't serve yet hold so many connections at most. To
// make room for one more the connection is closed that has been without a request
// for the longest: the new one itself if all others are being answered. One that was
// upgraded counts no more, since whoever answered has agreed to keep it. It sets the
// server's ConnState.
func Bound(srv *http.Server, most int) {
	c := &limit{most: most, conns: map[net.Conn]uint64{}}
	srv.ConnState = c.changed
}

// limit is the connections of one server.
type limit struct {
	most int

	mu     sync.Mutex
	conns  map[net.Conn]uint64 // by when they began to be without a request; 0: they have one; guarded by mu
	clocks uint64              // counts such beginnings; guarded by mu
}

// changed takes in what has become of a connection. The server calls it in order for
// each, and for a new one before it accepts the next.
func (c *limit) changed(conn net.Conn, state http.ConnState) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, known := c.conns[conn]; !known && state != http.StateNew {
		return // it had to make room, and ends
	}
	switch state {
	case http.StateNew, http.StateIdle:
		c.clocks++
		c.conns[conn] = c.clocks
	case http.StateActive:
		c.conns[conn] = 0
	case http.StateHijacked, http.StateClosed:
		delete(c.conns, conn)
	}
	if len(c.conns) > c.most {
		c.makeRoomLocked()
	}
}

// makeRoomLocked closes the connection that has been without a request for the
// longest. There is one: it is called when one has just come.
func (c *limit) makeRoomLocked() {
	var longest net.Conn
	for conn, since := range c.conns {
		if since != 0 && (longest == nil || since < c.conns[longest]) {
			longest = conn
		}
	}
	delete(c.conns, longest)
	if secure, ok := longest.(*tls.Conn); ok {
		longest = secure.NetConn() // without a farewell, for which the other side could let us wait
	}
	_ = longest.Close() // the server sees the end of it
}
