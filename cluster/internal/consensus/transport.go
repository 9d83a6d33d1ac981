package consensus

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/cluster/mux"
	"github.com/lsnode/lsnode/internal/sys/notify"
)

// streamLayer connects Raft's transport to other nodes through the node's port.
type streamLayer struct {
	*mux.Listener
	mux         *mux.Mux
	peerTimeout time.Duration
	extra       func() time.Duration // how much longer than usual a response may take
	refuse      func(nodeID string) bool
	// started is closed when Raft's startup has finished. Accept waits for it, because deciding whether to
	// admit a peer's connection requires Raft's membership.
	started <-chan struct{}
	ready   <-chan struct{} // closed when this node may participate in Raft
	closed  chan struct{}   // closed by Close, which is called once
	spares  spares
}

var _ raft.StreamLayer = (*streamLayer)(nil)

// Accept implements [net.Listener].
func (s *streamLayer) Accept() (net.Conn, error) {
	for {
		accepted, err := s.Listener.Accept()
		if err != nil {
			return nil, err
		}
		<-s.started
		conn := accepted.(*mux.Conn)
		if !s.awaitReady(nil) || s.refuse(conn.Peer()) {
			_ = conn.Close()
			continue
		}
		return s.setUp(conn)
	}
}

// Dial implements [raft.StreamLayer].
func (s *streamLayer) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	if conn := s.spares.take(address); conn != nil {
		return conn, nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	go func() { // Raft's shutdown waits for its dials, also for those to a host that is switched off
		select {
		case <-s.closed:
			cancel()
		case <-ctx.Done():
		}
	}()
	return s.dial(ctx, address)
}

func (s *streamLayer) dial(ctx context.Context, address raft.ServerAddress) (net.Conn, error) {
	if !s.awaitReady(ctx.Done()) {
		return nil, errNotReady
	}
	target, _, _ := strings.Cut(string(address), keySeparator)
	conn, err := s.mux.Dial(ctx, target, Protocol)
	if err != nil {
		return nil, err
	}
	return s.setUp(conn)
}

// errNotReady means that a dial gave up waiting for [Config.Ready], the signal that this node may take part in
// Raft.
var errNotReady = errors.New("this node is not participating in the cluster yet")

// awaitReady blocks until this node may participate in Raft. It returns false if the stream layer or the
// cancel channel is closed first.
func (s *streamLayer) awaitReady(cancel <-chan struct{}) bool {
	select {
	case <-s.ready:
		return true
	case <-s.closed:
	case <-cancel:
	}
	return false
}

// Close implements [net.Listener].
func (s *streamLayer) Close() error {
	close(s.closed)
	s.spares.close()
	return s.Listener.Close()
}

// setUp makes the kernel drop the connection if the peer becomes unreachable, so that the first request
// after a partition heals dials a new one.
func (s *streamLayer) setUp(conn *mux.Conn) (net.Conn, error) {
	if err := conn.SetPeerTimeout(s.peerTimeout); err != nil {
		_ = conn.Close()
		return nil, err
	}
	return &patientConn{conn, s.extra}, nil
}

// addresses resolves a node ID to a dial address for Raft's transport. The result contains the node's current
// "host:port" and its ID, so that the connection fails if a different node answers.
type addresses struct {
	config   Config
	fallback func(raft.ServerID) string // returns the node's address in Raft's configuration
}

var _ raft.ServerAddressProvider = (*addresses)(nil)

// ServerAddr implements [raft.ServerAddressProvider].
func (a *addresses) ServerAddr(id raft.ServerID) (raft.ServerAddress, error) {
	address := a.config.Resolve(string(id))
	switch {
	case string(id) == a.config.Mux.NodeID():
		address = a.config.Advertise
	case address == "":
		address = a.fallback(id)
	}
	if address == "" {
		return "", errNoAddress
	}
	at := mux.At(string(id), address)
	if string(id) != a.config.Mux.NodeID() {
		at += keySeparator + a.config.Mux.KeyID()
	}
	return raft.ServerAddress(at), nil
}

// Raft pools connections by address. To keep it from reusing connections after the cluster's secret token
// changes, each peer address ends with an ID of the current token. keySeparator precedes that ID.
const keySeparator = "#"

// peerTransport wraps Raft's network transport, mainly so that a peer catches up promptly after an outage. Raft
// waits up to ten seconds between attempts once replication has failed repeatedly. To avoid that, peerTransport
// withholds a replication error until the peer answers a heartbeat again, the peer is removed, or leadership
// ends.
//
// It also hands incoming heartbeats to heartbeatRouter, and RPCs for the archive to archiveVoter. The archive
// is an object store that can act as a third voter.
type peerTransport struct {
	*raft.NetworkTransport
	member  func(raft.ServerID) (Member, bool)
	started time.Time
	// idleInterval throttles Raft traffic that is not urgent. It is the extra delay before each heartbeat to a
	// non-voter. It also spaces out AppendEntries requests that carry nothing new.
	idleInterval time.Duration
	logChanged   *notify.Notifier // notified when the local log changes
	// anyResponse is notified when another host responds to a vote request or to an AppendEntries request that
	// is not pipelined, such as a heartbeat.
	anyResponse notify.Notifier
	returned    notify.Notifier // notified when a node has contacted the leader; see [Consensus.Returned]
	heartbeats  heartbeatRouter // routes incoming heartbeats
	// archive handles the RPCs addressed to the archive voter (an object store that casts the third vote).
	archive *archiveVoter
	// holdRejection blocks after a host has rejected a pre-vote; see rejectedPreVotes.
	holdRejection func(term uint64) (overruled bool)

	mu           sync.Mutex
	leading      context.Context                    // canceled when this node stops being the leader; guarded by mu
	waiting      map[raft.ServerID]chan struct{}    // closed and deleted when the peer responds or is removed; guarded by mu
	lastResponse map[raft.ServerID]time.Time        // when recordResponse was last called for each peer; guarded by mu
	misses       map[raft.ServerID]*notify.Notifier // notified when a heartbeat to the peer fails; guarded by mu
}

var _ raft.Transport = (*peerTransport)(nil)
var _ raft.WithPreVote = (*peerTransport)(nil)
var _ raft.WithClose = (*peerTransport)(nil)

func newPeerTransport(member func(raft.ServerID) (Member, bool), idleInterval time.Duration, logChanged *notify.Notifier,
	closed <-chan struct{}, t *raft.NetworkTransport) *peerTransport {
	none, cancel := context.WithCancel(context.Background())
	cancel()
	return &peerTransport{
		NetworkTransport: t,
		member:           member,
		idleInterval:     idleInterval,
		started:          time.Now(),
		logChanged:       logChanged,
		heartbeats:       heartbeatRouter{loop: make(chan raft.RPC), closed: closed},
		leading:          none,
		waiting:          make(map[raft.ServerID]chan struct{}),
		lastResponse:     make(map[raft.ServerID]time.Time),
		misses:           make(map[raft.ServerID]*notify.Notifier),
	}
}

// AppendEntries implements [raft.Transport].
func (t *peerTransport) AppendEntries(id raft.ServerID, target raft.ServerAddress,
	req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if archivevoter.Is(string(id)) {
		err := t.archive.append(id, req, resp)
		if err == nil {
			t.archive.contact.responded.Notify()
		}
		return err
	}
	heartbeat := isHeartbeat(req)
	if heartbeat {
		t.throttleNonvoter(id)
	}
	err := t.NetworkTransport.AppendEntries(id, target, req, resp)
	switch {
	case err == nil:
		t.recordResponse(id)
	case heartbeat:
		t.missNotifier(id).Notify()
		t.pauseForDeadNonvoter(id)
	default:
		t.wait(id)
	}
	return err
}

// InstallSnapshot implements [raft.Transport]. A request to the archive voter, a peer emulated in object
// storage, is turned into an append. That suffices because each write to that peer stores the snapshot along
// with the log.
func (t *peerTransport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress,
	req *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	if !archivevoter.Is(string(id)) {
		return t.NetworkTransport.InstallSnapshot(id, target, req, resp, data)
	}
	var done raft.AppendEntriesResponse
	err := t.archive.append(id, &raft.AppendEntriesRequest{RPCHeader: req.RPCHeader, Term: req.Term,
		PrevLogEntry: req.LastLogIndex, PrevLogTerm: req.LastLogTerm}, &done)
	*resp = raft.InstallSnapshotResponse{RPCHeader: req.RPCHeader, Term: done.Term, Success: done.Success}
	return err
}

// missNotifier returns the notifier that signals a failed heartbeat to the peer.
func (t *peerTransport) missNotifier(id raft.ServerID) *notify.Notifier {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.misses[id] == nil {
		t.misses[id] = new(notify.Notifier)
	}
	return t.misses[id]
}

// throttleNonvoter delays a heartbeat to a non-voter. There may be many non-voters, and elections do not
// depend on them.
func (t *peerTransport) throttleNonvoter(id raft.ServerID) {
	if m, _ := t.member(id); m.Voter {
		return
	}
	t.mu.Lock()
	leading := t.leading
	t.mu.Unlock()
	select {
	case <-time.After(t.idleInterval):
	case <-leading.Done():
	}
}

// isHeartbeat reports whether req is a heartbeat: a request without entries, a previous log position or a
// commit index. Raft's transport checks the same fields.
func isHeartbeat(req *raft.AppendEntriesRequest) bool {
	return req.PrevLogEntry == 0 && req.PrevLogTerm == 0 && len(req.Entries) == 0 && req.LeaderCommitIndex == 0
}

// recordResponse records that a peer has responded to a request.
func (t *peerTransport) recordResponse(id raft.ServerID) {
	t.mu.Lock()
	t.lastResponse[id] = time.Now()
	t.mu.Unlock()
	t.anyResponse.Notify()
	t.wake(id)
}

// silence returns the time since the peer's last response, or since startup if there was none.
func (t *peerTransport) silence(id raft.ServerID) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return time.Since(cmp.Or(t.lastResponse[id], t.started))
}

// respondedWithin reports whether the peer has responded within the given duration before now.
func (t *peerTransport) respondedWithin(id raft.ServerID, within time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	at, ok := t.lastResponse[id]
	return ok && time.Since(at) < within
}

// wake unblocks the AppendEntries calls that are waiting for the given peer to become reachable. It is called
// when the peer responds or is removed.
func (t *peerTransport) wake(id raft.ServerID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if answered := t.waiting[id]; answered != nil {
		close(answered)
		delete(t.waiting, id)
	}
}

// wait blocks until the peer responds, the peer is removed, or the leadership ends.
func (t *peerTransport) wait(id raft.ServerID) {
	t.mu.Lock()
	if t.waiting[id] == nil {
		t.waiting[id] = make(chan struct{})
	}
	answered, leading := t.waiting[id], t.leading
	t.mu.Unlock()
	// Check membership only after registering, so that a concurrent removal cannot be missed.
	if _, ok := t.member(id); !ok {
		return
	}
	select {
	case <-answered:
	case <-leading.Done():
	}
}

// setLeading gives the transport a context that is canceled when this node stops being the leader. The
// cancellation releases the AppendEntries calls that are blocked waiting for an unreachable peer.
func (t *peerTransport) setLeading(ctx context.Context) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.leading = ctx
}
