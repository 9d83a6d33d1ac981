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

// slowLog calls onStored after it has stored entries.
type slowLog struct {
	raft.LogStore
	onStored func()
}

func (l slowLog) StoreLogs(entries []*raft.Log) error {
	defer l.onStored()
	return l.LogStore.StoreLogs(entries)
}

// OnStored makes Raft call do after each append to its log, before it responds to the leader.
func (c *Consensus) OnStored(do func()) {
	c.resident.mu.Lock()
	defer c.resident.mu.Unlock()
	c.resident.LogStore = slowLog{c.resident.LogStore, do}
}

// SendEmptyAppend sends a node a request without entries that follows this leader's last entry, and names a later commit index.
// Raft does so if further entries are committed while it prepares the request.
func (c *Consensus) SendEmptyAppend(to, address string, ahead uint64) (accepted bool, err error) {
	index, term, err := c.lastEntry()
	if err != nil {
		return false, err
	}
	self := []byte(c.config.Mux.NodeID())
	var response raft.AppendEntriesResponse
	err = c.transport.NetworkTransport.AppendEntries(raft.ServerID(to), raft.ServerAddress(address), &raft.AppendEntriesRequest{
		ProtocolVersion: raft.ProtocolVersionMax, ID: self, Addr: self, Term: c.raft.CurrentTerm(),
		PrevLogEntry: index, PrevLogTerm: term, LeaderCommitIndex: index + ahead,
	}, &response)
	return response.Success, err
}
