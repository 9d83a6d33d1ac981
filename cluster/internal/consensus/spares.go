package consensus

import (
	"context"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lsnode/lsnode/cluster/archivevoter"
)

const (
	// spareTTL is how long a connection that was dialed in advance is retained if Raft does not use it. It is
	// short because nothing checks whether the peer is still alive.
	spareTTL = 5 * time.Second
	// sparesPerPeer is how many connections are dialed to each of the other voting hosts ahead of an election.
	// A new leader needs one for the vote request and later heartbeats, and one for log replication.
	sparesPerPeer = 2
)

// spares is a pool of connections that were dialed in advance. It is safe for concurrent use.
type spares struct {
	mu     sync.Mutex
	all    []spare // the newest first; guarded by mu
	closed bool    // guarded by mu
}

type spare struct {
	address raft.ServerAddress
	conn    net.Conn
}

// put adds a connection to the pool. The connection is closed if it is still unused after spareTTL.
func (s *spares) put(address raft.ServerAddress, conn net.Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		_ = conn.Close() // unused, so the error is irrelevant
		return
	}
	s.all = slices.Insert(s.all, 0, spare{address, conn})
	time.AfterFunc(spareTTL, func() {
		if s.remove(func(one spare) bool { return one.conn == conn }) != nil {
			_ = conn.Close() // unused, so the error is irrelevant
		}
	})
}

// take removes and returns a connection to address, or nil if there is none.
func (s *spares) take(address raft.ServerAddress) net.Conn {
	return s.remove(func(one spare) bool { return one.address == address })
}

// remove removes and returns the first matching connection, or nil. The caller owns the result.
func (s *spares) remove(match func(spare) bool) net.Conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.IndexFunc(s.all, match)
	if i < 0 {
		return nil
	}
	conn := s.all[i].conn
	s.all = slices.Delete(s.all, i, i+1)
	return conn
}

func (s *spares) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	for _, one := range s.all {
		_ = one.conn.Close() // unused, so the error is irrelevant
	}
	s.all = nil
}

// Prepare dials the other voting hosts in advance, so that an election in the next few seconds does not wait
// for handshakes. It returns when all attempts have finished or ctx is done. Unreachable voters are ignored.
func (c *Consensus) Prepare(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, m := range c.Configuration() {
		if !m.Voter || archivevoter.Is(m.ID) || m.ID == c.config.Mux.NodeID() {
			continue
		}
		address, err := c.addresses.ServerAddr(raft.ServerID(m.ID))
		if err != nil {
			continue
		}
		for range sparesPerPeer {
			wg.Go(func() {
				if conn, err := c.stream.dial(ctx, address); err == nil {
					c.stream.spares.put(address, conn)
				}
			})
		}
	}
}
