package consensus

import (
	"iter"

	"github.com/hashicorp/raft"
)

// CaughtUp reports whether the state machine has applied every command that this node knows to be committed.
// After startup it is false until this node has learned the commit index and Raft has replayed the log up to
// that index.
func (c *Consensus) CaughtUp() bool {
	committed := c.raft.CommitIndex()
	if committed == 0 {
		return false
	}
	var applied uint64
	if snapshots, err := c.snapshots.List(); err == nil && len(snapshots) > 0 {
		applied = snapshots[0].Index // List returns the newest snapshot first
	}
	// Use the index that the state machine has really applied. Raft's AppliedIndex also counts entries that are
	// still queued for the state machine.
	c.fsm.mu.Lock()
	applied = max(applied, c.fsm.applied)
	c.fsm.mu.Unlock()
	for index := committed; index > applied; index-- {
		var entry raft.Log
		if err := c.log.GetLog(index, &entry); err != nil || entry.Type == raft.LogCommand {
			return false
		}
	}
	return true
}

// AwaitsReplay reports whether this node has not learned any commit index since its start, so that its state machine has
// at most the newest snapshot.
func (c *Consensus) AwaitsReplay() bool {
	r := c.ready.Load()
	return r != nil && r.CommitIndex() == 0
}

// LoggedCommands returns the commands in the log, committed or not, oldest first. It skips entries that it cannot read.
func (c *Consensus) LoggedCommands() iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		first, firstErr := c.log.FirstIndex()
		last, lastErr := c.log.LastIndex()
		if firstErr != nil || lastErr != nil {
			return
		}
		for index := first; index <= last; index++ {
			var entry raft.Log
			if c.log.GetLog(index, &entry) != nil || entry.Type != raft.LogCommand {
				continue
			}
			if !yield(entry.Data) {
				return
			}
		}
	}
}
