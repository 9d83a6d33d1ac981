package gossip

import (
	"cmp"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/hashicorp/memberlist"

	"github.com/lsnode/lsnode/internal/sys/notify"
)

// Member is the last known state of a node.
type Member struct {
	ID       string
	Name     string // display name
	Address  string // node-to-node address, "host:port"
	HTTP     string // address of its HTTP interface
	Version  string // lsnode version
	Role     string // the role that the node last announced
	Epoch    uint64 // the epoch that the node last announced
	Alive    bool   // gossip believes that the node is alive, which may be wrong
	DiskFull bool   // one of the node's disks is full
	Problem  string // the problem that the node last announced; empty if the node is not alive
	// Application is the last announced state of the node's application. It is empty if the node is not alive.
	Application string
}

// meta is the metadata that a node publishes about itself, as JSON of at most 512 bytes. Later versions may
// add fields.
type meta struct {
	Name        string `json:"n,omitempty"`
	Address     string `json:"a,omitempty"`
	HTTP        string `json:"h,omitempty"`
	Version     string `json:"v,omitempty"`
	Role        string `json:"r,omitempty"`
	Epoch       uint64 `json:"e,omitempty"`
	DiskFull    bool   `json:"f,omitempty"`
	Problem     string `json:"p,omitempty"`
	Application string `json:"x,omitempty"`
	// Moved replaces the IP address that the process started with, which memberlist cannot change.
	Moved netip.AddrPort `json:"m,omitzero"`
}

// members records memberlist's events and supplies this node's metadata. memberlist calls the event callbacks
// while it holds its own lock, so they must not call back into memberlist.
type members struct {
	nodeID  string // ID of this node
	logger  *slog.Logger
	changed notify.Notifier

	mu   sync.Mutex
	self meta // guarded by mu
	// alive holds the node processes that gossip considers alive, by memberlist node name. After a restart, a
	// node can have several entries. It is guarded by mu.
	alive map[string]incarnation
	last  map[string]Member // last known state by node ID; guarded by mu
}

// incarnation is one run of a node's process.
type incarnation struct {
	// The at field is when the process started gossiping, in Unix nanoseconds on its own clock. After a quick
	// restart, a node's old and new processes can both appear alive. The later start time identifies the
	// current one.
	at     int64
	member Member
	meta   meta
}

var (
	_ memberlist.Delegate      = (*members)(nil)
	_ memberlist.EventDelegate = (*members)(nil)
)

func newMembers(nodeID string, self meta, logger *slog.Logger) *members {
	return &members{
		nodeID: nodeID,
		logger: logger,
		self:   self,
		alive:  make(map[string]incarnation),
		last:   make(map[string]Member),
	}
}

// incarnationName returns the memberlist name for a node that started at the given time.
func incarnationName(nodeID string, at int64) string {
	return nodeID + "." + strconv.FormatInt(at, 36)
}

// parseIncarnation decodes a memberlist node's name and metadata. It returns false if the name is
// malformed.
func parseIncarnation(node *memberlist.Node) (incarnation, bool) {
	id, text, ok := strings.Cut(node.Name, ".")
	at, err := strconv.ParseInt(text, 36, 64)
	if !ok || err != nil || id == "" {
		return incarnation{}, false
	}
	m := Member{ID: id, Address: node.Address(), Alive: true}
	var metadata meta
	if err := json.Unmarshal(node.Meta, &metadata); err == nil {
		m.Name, m.HTTP, m.Version, m.Role, m.Epoch = metadata.Name, metadata.HTTP, metadata.Version, metadata.Role, metadata.Epoch
		m.Address, m.DiskFull, m.Problem = cmp.Or(metadata.Address, m.Address), metadata.DiskFull, metadata.Problem
		m.Application = metadata.Application
	}
	return incarnation{at: at, member: m, meta: metadata}, true
}

// NotifyJoin implements [memberlist.EventDelegate].
func (m *members) NotifyJoin(node *memberlist.Node) { m.recordAlive(node, "node is alive") }

// NotifyUpdate implements [memberlist.EventDelegate].
func (m *members) NotifyUpdate(node *memberlist.Node) { m.recordAlive(node, "") }

// recordSelf records this node's current metadata, as memberlist does once it runs.
func (m *members) recordSelf(name string) {
	m.recordAlive(&memberlist.Node{Name: name, Meta: m.NodeMeta(memberlist.MetaMaxSize)}, "")
}

func (m *members) recordAlive(node *memberlist.Node, line string) {
	s, ok := parseIncarnation(node)
	if !ok {
		m.logger.Warn("ignore gossip about a node without an ID", "name", node.Name)
		return
	}
	m.mu.Lock()
	m.alive[node.Name] = s
	m.last[s.member.ID] = m.newestLocked(s.member.ID)
	m.changed.Notify()
	m.mu.Unlock()
	if line != "" && s.member.ID != m.nodeID {
		m.logger.Info(line, "node", s.member.Name, "id", s.member.ID, "address", s.member.Address)
	}
}

// NotifyLeave implements [memberlist.EventDelegate].
func (m *members) NotifyLeave(node *memberlist.Node) {
	m.mu.Lock()
	s, ok := m.alive[node.Name]
	if !ok {
		m.mu.Unlock()
		return
	}
	delete(m.alive, node.Name)
	newest := m.newestLocked(s.member.ID)
	m.last[s.member.ID] = newest
	m.changed.Notify()
	m.mu.Unlock()
	if !newest.Alive {
		m.logger.Info("node is not alive", "node", s.member.Name, "id", s.member.ID, "address", s.member.Address)
	}
}

// newestLocked returns the state of the node's most recently started process that is still alive. If there
// is none, it returns the last known state, marked as not alive.
func (m *members) newestLocked(id string) Member {
	var newest incarnation
	for _, s := range m.alive {
		if s.member.ID == id && (newest.member.ID == "" || s.at > newest.at) {
			newest = s
		}
	}
	if newest.member.ID != "" {
		return newest.member
	}
	gone := m.last[id]
	gone.Alive, gone.Problem, gone.Application = false, "", ""
	return gone
}

// all returns every node seen so far, sorted by ID.
func (m *members) all() []Member {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.SortedFunc(maps.Values(m.last), func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
}

func (m *members) lookup(id string) (Member, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	member, ok := m.last[id]
	return member, ok
}

func (m *members) forgetIfDead(id string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.last[id].Alive {
		delete(m.last, id)
	}
}

// setRole updates this node's metadata and reports whether it changed.
func (m *members) setRole(role string, epoch uint64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.self.Role == role && m.self.Epoch == epoch {
		return false
	}
	m.self.Role, m.self.Epoch = role, epoch
	return true
}

// setDiskFull records whether a disk of this node is full, and reports whether that has changed.
func (m *members) setDiskFull(full bool) (changed bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	changed, m.self.DiskFull = m.self.DiskFull != full, full
	return changed
}

// setProblem records this node's problem, and reports whether it has changed.
func (m *members) setProblem(problem string) (changed bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	changed, m.self.Problem = m.self.Problem != problem, problem
	return changed
}

// setApplication records the state of this node's application, and reports whether it has changed.
func (m *members) setApplication(state string) (changed bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	changed, m.self.Application = m.self.Application != state, state
	return changed
}

// setAddress records this node's addresses, unless they do not fit, and reports whether they have changed.
func (m *members) setAddress(address string, moved netip.AddrPort) (changed bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	next := m.self
	next.Address, next.Moved = address, moved
	if err := next.check(); err != nil {
		m.logger.Warn("cannot gossip this node's new address; restart the node", "address", address, "error", err)
		return false
	}
	changed, m.self = next != m.self, next
	return changed
}

// locate returns the current "IP:port" of a memberlist member.
func (m *members) locate(a memberlist.Address) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if moved := m.alive[a.Name].meta.Moved; moved.IsValid() {
		return moved.String()
	}
	return a.Addr
}

// publish calls the update function until memberlist reflects the current metadata of this process, which has the
// given name, at most five times. Retries are needed because memberlist can drop an update while it is refuting a
// false report of this node's death.
func (m *members) publish(name string, update func()) {
	for range 5 {
		update()
		m.mu.Lock()
		done := m.alive[name].meta == m.self
		m.mu.Unlock()
		if done {
			return
		}
	}
}

// NodeMeta implements [memberlist.Delegate].
func (m *members) NodeMeta(limit int) []byte {
	m.mu.Lock()
	defer m.mu.Unlock()
	data, err := json.Marshal(m.self)
	if err != nil || len(data) > limit { // not expected, because Open has checked that the metadata fits
		return nil
	}
	return data
}

// check returns an error if this node's gossip metadata could outgrow memberlist's size limit. Some fields
// change at run time, so check assumes large values for them.
func (s meta) check() error {
	s.Role, s.Epoch, s.DiskFull, s.Problem = strings.Repeat("x", maxRole), 1<<63, true, strings.Repeat("x", maxProblem)
	s.Application = strings.Repeat("x", maxApplication)
	data, err := json.Marshal(s)
	if err != nil {
		return err
	}
	if len(data) > memberlist.MetaMaxSize {
		return fmt.Errorf("name and addresses together are too long: %d bytes, at most %d", len(data), memberlist.MetaMaxSize)
	}
	return nil
}

// NotifyMsg implements [memberlist.Delegate]. It is unused.
func (m *members) NotifyMsg([]byte) {}

// GetBroadcasts implements [memberlist.Delegate]. It is unused.
func (m *members) GetBroadcasts(_, _ int) [][]byte { return nil }

// LocalState implements [memberlist.Delegate]. It is unused.
func (m *members) LocalState(bool) []byte { return nil }

// MergeRemoteState implements [memberlist.Delegate]. It is unused.
func (m *members) MergeRemoteState([]byte, bool) {}
