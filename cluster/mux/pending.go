package mux

import (
	"container/list"
	"net"
	"sync"
)

// pending is a size-limited list of accepted connections with an unfinished handshake, oldest first.
type pending struct {
	limit int

	mu    sync.Mutex
	conns *list.List // the elements are net.Conn values; guarded by mu
}

func newPending(limit int) *pending {
	return &pending{limit: limit, conns: list.New()}
}

// add appends conn to the list, closing the oldest connection if the list is full. The returned function
// removes conn again.
func (p *pending) add(conn net.Conn) (done func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.conns.Len() >= p.limit {
		oldest := p.conns.Front()
		p.conns.Remove(oldest)
		_ = oldest.Value.(net.Conn).Close() // makes the oldest connection's handshake fail
	}
	element := p.conns.PushBack(conn)
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.conns.Remove(element) // does nothing if conn was evicted already
	}
}

// closeAll closes every pending connection.
func (p *pending) closeAll() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for e := p.conns.Front(); e != nil; e = e.Next() {
		_ = e.Value.(net.Conn).Close()
	}
}
