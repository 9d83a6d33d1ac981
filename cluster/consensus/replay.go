package consensus

import "github.com/hashicorp/raft"

// CaughtUp reports whether the state machine has applied every command that this node knows to be committed. After
// a start it is false until a leader has sent the commit index and Raft has replayed the log up to there.
func (c *Consensus) CaughtUp() bool {
	committed := c.raft.CommitIndex()
	if committed == 0 {
		return false
	}
	var applied uint64
	if snapshots, err := c.snapshots.List(); err == nil && len(snapshots) > 0 {
		applied = snapshots[0].Index // List returns the newest snapshot first
	}
	// Use the state machine's applied index, because Raft's own also counts entries that are only queued for
	// it.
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
