package succession

import (
	"cmp"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
)

// TermEnd describes how a primary's term ended. The primary or its watchdog process (the guard) sends it to
// the voters once the databases are closed to writers.
type TermEnd struct {
	Reason state.Cause   `json:"reason,omitempty"`
	Held   time.Duration `json:"held,omitempty"` // how long writers have already been locked out
	Heir   string        `json:"heir,omitempty"` // ID of the node that a switchover hands over to
}

// receivedTermEnd is a TermEnd with its epoch and its time of receipt.
type receivedTermEnd struct {
	TermEnd
	epoch uint64
	at    time.Time
}

// Contacts tracks the last contact with each node that has claimed to be primary. A candidate uses it to fill
// in the failover record, to learn whether it is the target of a switchover, and to decide whether it must
// wait for the last primary. It is safe for concurrent use.
type Contacts struct {
	mu    sync.Mutex
	heard map[string]time.Time // time of the last contact, by node ID; guarded by mu
	// the newest notice that a node's term as primary ended, by node ID; guarded by mu
	termEnds map[string]receivedTermEnd
	// followed is the newest epoch whose primary was heard from during its term. Guarded by mu.
	followed uint64
}

// NewContacts returns an empty Contacts.
func NewContacts() *Contacts {
	return &Contacts{heard: map[string]time.Time{}, termEnds: map[string]receivedTermEnd{}}
}

// Hear records contact with a node at the given time.
func (c *Contacts) Hear(node string, at time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.heard[node] = at
}

// Leave records the end of a node's term. Only the first notice for an epoch counts.
func (c *Contacts) Leave(node string, epoch uint64, f TermEnd, at time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if w := c.termEnds[node]; w.epoch < epoch { // keep the first notice; both the node and its guard process may send one
		c.termEnds[node] = receivedTermEnd{TermEnd: f, epoch: epoch, at: at}
	}
}

// Chosen reports whether the given previous primary handed over to node in a switchover.
func (c *Contacts) Chosen(was state.Primary, node string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	termEnd := c.termEnds[was.Node]
	return was.Node != "" && termEnd.epoch == was.Epoch && termEnd.Heir == node
}

// Before returns a failover record with the facts about the given previous primary filled in. It also
// returns when writes stopped, with a monotonic clock reading, or the zero time if that is unknown.
func (c *Contacts) Before(was state.Primary, self string) (f state.Failover, stopped time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	heard, termEnd := c.heard[was.Node], c.termEnds[was.Node]
	switch {
	case was.Node == "":
		f.Cause = state.CauseStart
		return f, stopped
	case was.Node == self:
		// Contact is when this node's own term as primary ended, or zero after a process restart.
		f.Cause, f.Contact = state.CauseRestart, state.Wall(heard)
		return f, stopped
	case termEnd.epoch == was.Epoch:
		f.Cause, f.Fenced = cmp.Or(termEnd.Reason, state.CauseFenced), state.Wall(termEnd.at)
		stopped = heard
		if termEnd.Held > 0 { // writes stopped when the primary locked writers out
			stopped = termEnd.at.Add(-termEnd.Held)
		}
	default:
		f.Cause, stopped = state.CauseLost, heard
	}
	f.Contact, f.Stopped = state.Wall(heard), state.Wall(stopped)
	return f, stopped
}

// Last returns when a node was last heard from, or the zero time if it has not been since this node
// started.
func (c *Contacts) Last(node string) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.heard[node]
}

// Follow records that a primary was heard from during its term.
func (c *Contacts) Follow(p state.Primary) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.followed = max(c.followed, p.Epoch)
}

// Followed reports whether p or a later primary was heard from during its term, since this node started.
func (c *Contacts) Followed(p state.Primary) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.followed >= p.Epoch
}
