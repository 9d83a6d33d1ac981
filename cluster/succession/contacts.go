package succession

import (
	"cmp"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
)

// TermEnd is what a primary, or its guard, says when nothing can be written
// there any more.
type TermEnd struct {
	Reason state.Cause   `json:"reason,omitempty"`
	Held   time.Duration `json:"held,omitempty"` // for how long writers have been kept out already
	Heir   string        `json:"heir,omitempty"` // ID of the node that a switchover hands over to
}

// heardEnd is the end of a term as it was heard.
type heardEnd struct {
	TermEnd
	epoch uint64
	at    time.Time
}

// Contacts is what was heard last of each node that has claimed to be primary,
// for the record of a change of primary. By it is decided which of two nodes that have the
// same takes over, and whether the last primary is waited for. It is safe for concurrent use.
type Contacts struct {
	mu    sync.Mutex
	heard map[string]time.Time // by ID; guarded by mu
	words map[string]heardEnd  // by ID; guarded by mu
	// followed is the newest epoch whose primary was heard as such; guarded by mu.
	followed uint64
}

// NewContacts returns those of a node that has heard nobody.
func NewContacts() *Contacts {
	return &Contacts{heard: map[string]time.Time{}, words: map[string]heardEnd{}}
}

// Hear notes a sign of life.
func (c *Contacts) Hear(node string, at time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.heard[node] = at
}

// Leave notes what was said at the end of an epoch; the first word counts.
func (c *Contacts) Leave(node string, epoch uint64, f TermEnd, at time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if w := c.words[node]; w.epoch < epoch { // the guard and the node may both say it
		c.words[node] = heardEnd{TermEnd: f, epoch: epoch, at: at}
	}
}

// Chosen tells whether the primary that was before has handed over to a node.
func (c *Contacts) Chosen(was state.Primary, node string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	words := c.words[was.Node]
	return was.Node != "" && words.epoch == was.Epoch && words.Heir == node
}

// Before returns the beginning of a record: what is known of the primary that
// was before. stopped is since when nobody could write, with the monotonic clock.
func (c *Contacts) Before(was state.Primary, self string) (f state.Failover, stopped time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	heard, words := c.heard[was.Node], c.words[was.Node]
	switch {
	case was.Node == "":
		f.Cause = state.CauseStart
		return f, stopped
	case was.Node == self:
		f.Cause, f.Contact = state.CauseRestart, state.Wall(heard) // the end of its own term
		return f, stopped
	case words.epoch == was.Epoch:
		f.Cause, f.Fenced = cmp.Or(words.Reason, state.CauseFenced), state.Wall(words.at)
		stopped = heard
		if words.Held > 0 { // until then everything could be written
			stopped = words.at.Add(-words.Held)
		}
	default:
		f.Cause, stopped = state.CauseLost, heard
	}
	f.Contact, f.Stopped = state.Wall(heard), state.Wall(stopped)
	return f, stopped
}

// Last returns when a node was heard last; zero: not since this one has started.
func (c *Contacts) Last(node string) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.heard[node]
}

// Follow notes a sign of life of a primary in its term.
func (c *Contacts) Follow(p state.Primary) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.followed = max(c.followed, p.Epoch)
}

// Followed tells whether a primary was heard in its term since this node has started.
func (c *Contacts) Followed(p state.Primary) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.followed >= p.Epoch
}
