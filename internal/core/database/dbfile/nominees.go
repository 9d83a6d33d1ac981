package dbfile

import (
	"maps"
	"slices"
	"sync"
)

// Nominees is a set of databases that may need some work, so that the caller who does it need not visit the others. The
// zero value is ready to use. It is safe for concurrent use.
type Nominees struct {
	mu      sync.Mutex
	tickets map[string]uint64 // the latest nomination of each database
	issued  uint64
	peak    int // the largest size of the current map
}

// Add nominates a database.
func (n *Nominees) Add(name string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.tickets == nil {
		n.tickets = map[string]uint64{}
	}
	n.issued++
	n.tickets[name] = n.issued
	n.peak = max(n.peak, len(n.tickets))
}

// Names returns the nominated databases in random order, so that concurrent callers start with different ones.
func (n *Nominees) Names() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.AppendSeq(make([]string, 0, len(n.tickets)), maps.Keys(n.tickets))
}

// Ticket identifies a database's latest nomination. It is 0 if the database is not nominated.
func (n *Nominees) Ticket(name string) uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.tickets[name]
}

// Remove withdraws a nomination, unless the database was nominated again after the ticket was read.
func (n *Nominees) Remove(name string, ticket uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.tickets[name] != ticket {
		return
	}
	delete(n.tickets, name)
	// Maps do not shrink, and iterating takes as long as it did at the peak.
	if len(n.tickets) < n.peak/16 {
		n.tickets, n.peak = maps.Collect(maps.All(n.tickets)), len(n.tickets)
	}
}
