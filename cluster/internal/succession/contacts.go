package succession

import (
	"cmp"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
)

// TermEnd describes how a primary's term ended. The primary sends it to the voters after making its databases
// read-only. If the primary crashes or hangs, a separate process on its host, the guard, sends it instead.
type TermEnd struct {
	Reason state.Cause   `json:"reason,omitempty"`
	Held   time.Duration `json:"held,omitempty"` // in a switchover, how long the primary has already blocked writers
	Heir   string        `json:"heir,omitempty"` // ID of the node that a switchover hands over to
}

// receivedTermEnd is a TermEnd with its epoch and its time of receipt.
type receivedTermEnd struct {
	TermEnd
	epoch uint64
	at    time.Time
}

// Contacts remembers what this node has heard from current and former primaries: when each was last in contact,
// and how its term ended. It is safe for concurrent use.
//
// When this node is about to become primary, it uses that information to:
//   - describe the outage in the failover history
//   - learn whether the previous primary chose this node in a switchover
type Contacts struct {
	mu    sync.Mutex
	heard map[string]time.Time // time of the last contact, by node ID; guarded by mu
	// termEnds holds the latest "writes have stopped" message from each former primary, by node ID. Guarded by
	// mu.
	termEnds map[string]receivedTermEnd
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

// Leave records a notice that a node's term as primary has ended. Only the first notice for an epoch counts.
func (c *Contacts) Leave(node string, epoch uint64, f TermEnd, at time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	// The end of an epoch may be reported twice: by the former primary, and by the guard process that monitors
	// it. Keep the first report.
	if w := c.termEnds[node]; w.epoch < epoch {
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

// The Before method starts a failover record, f. It fills in only the fields that say how and when the previous
// primary's term ended.
//
// It also returns the estimated time at which that primary stopped accepting writes, or zero if unknown. Unlike
// f.Stopped, this second result has a monotonic clock reading.
func (c *Contacts) Before(was state.Primary, self string) (f state.Failover, stopped time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	heard, termEnd := c.heard[was.Node], c.termEnds[was.Node]
	switch {
	case was.Node == "":
		f.Cause = state.CauseStart
		return f, stopped
	case was.Node == self:
		// This node was itself the previous primary, so f.Contact is the time at which it stepped down. That
		// time is kept only in memory, and is zero if the process has restarted since.
		f.Cause, f.Contact = state.CauseRestart, state.Wall(heard)
		return f, stopped
	case termEnd.epoch == was.Epoch:
		f.Cause, f.Fenced = cmp.Or(termEnd.Reason, state.CauseFenced), state.Wall(termEnd.at)
		stopped = heard
		// In a switchover, the old primary blocks writers for the duration termEnd.Held before it steps down.
		// Writes therefore stopped that long before its term ended.
		if termEnd.Held > 0 {
			stopped = termEnd.at.Add(-termEnd.Held)
		}
	default:
		f.Cause, stopped = state.CauseLost, heard
	}
	f.Contact, f.Stopped = state.Wall(heard), state.Wall(stopped)
	return f, stopped
}

// Last returns when a node was last heard from. It returns the zero time if there has been no contact since
// this process started.
func (c *Contacts) Last(node string) time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.heard[node]
}
