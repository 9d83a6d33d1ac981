package gossip

import (
	"bytes"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/lsnode/lsnode/cluster/internal/advertise"
	"github.com/lsnode/lsnode/cluster/mux"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
	"github.com/lsnode/lsnode/internal/sys/vtime"
)

// maxRole is the length in bytes to which [Gossip.Announce] truncates a role.
const maxRole = 32

// maxProblem is the length in bytes to which [Gossip.AnnounceProblem] truncates a problem.
const maxProblem = 16

// maxApplication is the length in bytes to which [Gossip.AnnounceApplication] truncates a state.
const maxApplication = 24

// Gossip is this node's gossip instance. It is safe for concurrent use.
type Gossip struct {
	config    Config
	members   *members
	transport *transport
	// list is nil until this node has contact with another. It may be read once started is closed, and is still nil
	// then if gossip was closed first.
	list     *memberlist.Memberlist
	started  chan struct{}
	keys     *memberlist.Keyring
	announce chan struct{} // signals announceLoop that the metadata has changed
	cancel   context.CancelFunc
	wg       sync.WaitGroup // waits for the announceLoop and rejoinLoop goroutines

	mu     vtime.Mutex
	closed bool // guarded by mu, which is held during Close
}

// Open starts gossiping with the nodes that config.Known returns.
func Open(ctx context.Context, config Config) (*Gossip, error) {
	config, err := config.withDefaults()
	if err != nil {
		return nil, fmt.Errorf("open gossip: %w", err)
	}
	self := meta{Name: config.Name, Address: config.Advertise, HTTP: config.HTTP, Version: config.Version}
	if err := self.check(); err != nil {
		return nil, fmt.Errorf("open gossip: %w", err)
	}
	ip, err := advertise.Resolve(ctx, nil, config.Advertise, netip.AddrPort{})
	if err != nil && ip.Port() != 0 && config.Host.IsValid() {
		ip = netip.AddrPortFrom(config.Host, ip.Port())
	} else if err != nil {
		return nil, fmt.Errorf("open gossip: %w", err)
	}
	g := &Gossip{
		config:   config,
		members:  newMembers(config.Mux.NodeID(), self, config.Logger),
		started:  make(chan struct{}),
		announce: make(chan struct{}, 1),
	}
	if g.keys, err = memberlist.NewKeyring(config.Accept, config.Key); err != nil {
		return nil, fmt.Errorf("open gossip: %w", err)
	}
	g.transport = newTransport(config.Mux, ip, g.members.locate)
	name := incarnationName(config.Mux.NodeID(), time.Now().UnixNano())
	g.members.recordSelf(name)
	loops, cancel := context.WithCancel(context.Background())
	g.cancel = cancel
	g.wg.Go(func() {
		if g.startOnContact(loops, name) {
			g.announceLoop(loops, name)
		}
	})
	g.wg.Go(func() { g.rejoinLoop(loops) })
	return g, nil
}

// Members returns all nodes seen since Open and not forgotten, including this one, sorted by ID.
func (g *Gossip) Members() []Member { return g.members.all() }

// Member returns the last known state of a node. ok is false if the node was never seen.
func (g *Gossip) Member(nodeID string) (m Member, ok bool) { return g.members.lookup(nodeID) }

// Alive reports whether a node appears to be alive.
func (g *Gossip) Alive(nodeID string) bool {
	m, _ := g.members.lookup(nodeID)
	return m.Alive
}

// Forget drops the last known state of the dead nodes for which former returns true.
func (g *Gossip) Forget(former func(nodeID string) bool) {
	for _, m := range g.Members() {
		if former(m.ID) {
			g.members.forgetIfDead(m.ID)
		}
	}
}

// Changed returns a channel that is closed at the next change of Members. Call it before reading Members,
// so that no change is missed.
func (g *Gossip) Changed() <-chan struct{} { return g.members.changed.Next() }

// Announce publishes this node's role and epoch asynchronously. The role is truncated to 32 bytes.
func (g *Gossip) Announce(role string, epoch uint64) {
	if g.members.setRole(role[:min(len(role), maxRole)], epoch) {
		g.wakeAnnouncer()
	}
}

// AnnounceDiskFull advertises whether a disk of this node is full. It does not block.
func (g *Gossip) AnnounceDiskFull(full bool) {
	if g.members.setDiskFull(full) {
		g.wakeAnnouncer()
	}
}

// AnnounceProblem advertises this node's problem, or "" for none. The text is truncated to 16 bytes. It does not
// block.
func (g *Gossip) AnnounceProblem(problem string) {
	if g.members.setProblem(problem[:min(len(problem), maxProblem)]) {
		g.wakeAnnouncer()
	}
}

// AnnounceApplication advertises the state of this node's application. The text is truncated to 24 bytes. It does
// not block.
func (g *Gossip) AnnounceApplication(state string) {
	if g.members.setApplication(state[:min(len(state), maxApplication)]) {
		g.wakeAnnouncer()
	}
}

// AnnounceAddress replaces [Config.Advertise] and the IP address that it resolves to. It does not block. Nodes of older
// versions continue to send packets to the IP address that this node started with.
func (g *Gossip) AnnounceAddress(address string, ip netip.AddrPort) {
	if ip == g.transport.advertise {
		ip = netip.AddrPort{}
	}
	if g.members.setAddress(address, ip) {
		g.wakeAnnouncer()
	}
}

func (g *Gossip) wakeAnnouncer() {
	select {
	case g.announce <- struct{}{}:
	default: // a signal is already pending and covers this change too
	}
}

// Rekey replaces the gossip keys. Outgoing messages are encrypted with the first key. Incoming messages may
// be encrypted with any of the given keys.
func (g *Gossip) Rekey(use []byte, accept ...[]byte) error {
	wanted := append([][]byte{use}, accept...)
	for _, key := range wanted {
		if err := g.keys.AddKey(key); err != nil {
			return fmt.Errorf("change gossip keys: %w", err)
		}
	}
	if err := g.keys.UseKey(use); err != nil {
		return fmt.Errorf("change gossip keys: %w", err)
	}
	for _, key := range slices.Clone(g.keys.GetKeys()) {
		if slices.ContainsFunc(wanted, func(w []byte) bool { return bytes.Equal(w, key) }) {
			continue
		}
		if err := g.keys.RemoveKey(key); err != nil {
			return fmt.Errorf("change gossip keys: %w", err)
		}
	}
	return nil
}

// startOnContact starts memberlist at the first contact with another node, and reports whether it has. Memberlist's
// timers cannot be paused, and would wake a node that is alone four times a second.
func (g *Gossip) startOnContact(ctx context.Context, name string) bool {
	defer close(g.started)
	for {
		select {
		case <-g.announce:
			g.members.recordSelf(name)
		case <-g.transport.contact:
			var err error
			if g.list, err = memberlist.Create(g.config.options(name, g.transport, g.members, g.keys)); err != nil {
				g.config.Logger.Error("cannot start gossip", "error", err)
			}
			return err == nil
		case <-ctx.Done():
			return false
		}
	}
}

func (g *Gossip) announceLoop(ctx context.Context, name string) {
	for ctx.Err() == nil {
		select {
		case <-g.announce:
			// UpdateNode queues the broadcast of this node's new metadata, and then waits for it. The broadcast
			// continues after a timeout, whereas a long wait would delay Close.
			g.members.publish(name, func() { _ = g.list.UpdateNode(time.Millisecond) })
		case <-ctx.Done():
			return
		}
	}
}

// rejoinLoop periodically contacts the expected nodes that are not alive. It does so concurrently: waiting for a
// host that is gone would make the live ones look as if a firewall blocked gossip.
func (g *Gossip) rejoinLoop(ctx context.Context) {
	for ctx.Err() == nil {
		var joins sync.WaitGroup
		for _, address := range g.config.Known() {
			joins.Go(func() { g.join(address) })
		}
		joins.Wait()
		select {
		case <-coalesce.After(g.config.Rejoin):
		case <-ctx.Done():
			return
		}
	}
}

// join exchanges gossip state with the node at the given address. It skips this node, nodes that already appear
// alive, and malformed addresses.
func (g *Gossip) join(address string) {
	id, hostport, err := mux.SplitAddress(address)
	if err != nil || id == g.config.Mux.NodeID() || id != "" && g.Alive(id) || id == "" && g.isKnown(hostport) {
		return
	}
	if id != "" {
		// In memberlist's "NAME/HOST:PORT" syntax, NAME identifies the node that is expected at the address.
		hostport = id + "/" + hostport
	}
	g.transport.noteContact()
	if <-g.started; g.list == nil {
		return
	}
	if _, err := g.list.Join([]string{hostport}); err != nil {
		g.config.Logger.Debug("call node", "part", "gossip", "address", address, "error", err)
	}
}

// isKnown reports whether hostport belongs to this node or to a live member.
func (g *Gossip) isKnown(hostport string) bool {
	return hostport == g.config.Advertise ||
		slices.ContainsFunc(g.Members(), func(m Member) bool { return m.Alive && m.Address == hostport })
}

// Close stops gossiping without notifying other nodes. It does not close Config.Mux.
func (g *Gossip) Close() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return nil
	}
	g.closed = true
	g.cancel()
	// Shutdown also cancels any connection attempt in which rejoinLoop is blocked.
	shutdown := g.transport.Shutdown
	if <-g.started; g.list != nil {
		shutdown = g.list.Shutdown
	}
	err := shutdown()
	g.wg.Wait()
	if err != nil {
		return fmt.Errorf("close gossip: %w", err)
	}
	return nil
}
