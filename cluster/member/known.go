package member

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"sync"

	"github.com/lsnode/lsnode/cluster/state"
)

// loggedNodes caches the newest record of each node in the Raft log that this process has found at its start.
type loggedNodes struct {
	once sync.Once
	byID map[string]state.Node
}

// KnownMembers returns the members for status reports, sorted by name.
//
// After a start, Raft applies its log only once a leader has said what is committed. Without a quorum, the state thus lacks
// every member that has joined since the last snapshot, although the operator needs to know which hosts to start. Until then,
// KnownMembers adds these members from the log. Their records may be uncommitted, so no decision may depend on them.
func (m *Member) KnownMembers() []state.Node {
	s := m.State()
	members := s.Members()
	if !m.Raft.AwaitsReplay() {
		return members
	}
	for _, configured := range m.Raft.Configuration() {
		if _, applied := s.Nodes[configured.ID]; applied {
			continue
		}
		m.logged.once.Do(m.readLoggedNodes)
		if n, found := m.logged.byID[configured.ID]; found {
			members = append(members, n)
		}
	}
	slices.SortFunc(members, func(a, b state.Node) int { return cmp.Compare(a.Name, b.Name) })
	return members
}

func (m *Member) readLoggedNodes() {
	m.logged.byID = map[string]state.Node{}
	for data := range m.Raft.LoggedCommands() {
		var c state.Command
		// Most commands are long reports on the archive, which are not worth decoding.
		if bytes.Contains(data, []byte(`"putNode"`)) && json.Unmarshal(data, &c) == nil && c.PutNode != nil {
			m.logged.byID[c.PutNode.ID] = *c.PutNode
		}
	}
}
