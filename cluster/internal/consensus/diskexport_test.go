package consensus

import "github.com/hashicorp/raft"

// watchedLog calls onRead before it reads an entry.
type watchedLog struct {
	raft.LogStore
	onRead func()
}

func (l watchedLog) GetLog(index uint64, entry *raft.Log) error {
	l.onRead()
	return l.LogStore.GetLog(index, entry)
}

// LoseLeadershipOnRead shuts Raft down as soon as this package reads an entry. The log stays readable.
func (c *Consensus) LoseLeadershipOnRead() {
	c.log = watchedLog{c.log, func() { c.raft.Shutdown() }}
}

// RaftTerm returns Raft's current term.
func (c *Consensus) RaftTerm() uint64 { return c.raft.CurrentTerm() }
