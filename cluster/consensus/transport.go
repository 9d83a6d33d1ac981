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
	"github.com/lsnode/lsnode/walstream/notify"
)

// streamLayer is how Raft's transport reaches other nodes: through the port.
type streamLayer struct {
	*mux.Listener
	mux         *mux.Mux
	peerTimeout time.Duration
	refuse      func(nodeID string) bool
	begun       <-chan struct{} // closed when the state is there, by which refuse decides
	ready       <-chan struct{} // closed when this node may take part
	closed      chan struct{}   // closed by Close, which is called once
	spares      spares
}

var _ raft.StreamLayer = (*streamLayer)(nil)

// Accept implements [net.Listener].
func (s *streamLayer) Accept() (net.Conn, error) {
	for {
		accepted, err := s.Listener.Accept()
		if err != nil {
			return nil, err
		}
		<-s.begun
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
	return s.dial(ctx, address)
}

func (s *streamLayer) dial(ctx context.Context, address raft.ServerAddress) (net.Conn, error) {
	if !s.awaitReady(ctx.Done()) {
		return nil, errNotReady
	}
	target, _, _ := strings.Cut(string(address), keyMark)
	conn, err := s.mux.Dial(ctx, target, Protocol)
	if err != nil {
		return nil, err
	}
	return s.setUp(conn)
}

// errNotReady is returned while this node may not take part.
var errNotReady = errors.New("this node takes no part yet")

// awaitReady tells whether this node may take part, once it may or that is over.
func (s *streamLayer) awaitReady(over <-chan struct{}) bool {
	select {
	case <-s.ready:
		return true
	case <-s.closed:
	case <-over:
	}
	return false
}

// Close implements [net.Listener].
func (s *streamLayer) Close() error {
	close(s.closed)
	s.spares.close()
	return s.Listener.Close()
}

// setUp makes the kernel give a connection up when the way to the peer is cut,
// so that the next request after it heals dials afresh.
func (s *streamLayer) setUp(conn *mux.Conn) (net.Conn, error) {
	if err := conn.SetPeerTimeout(s.peerTimeout); err != nil {
		_ = conn.Close()
		return nil, err
	}
	return conn, nil
}

// addresses tells Raft's transport where a node is: its current address, and the
// ID that must answer there.
type addresses struct {
	config   Config
	fallback func(raft.ServerID) string // from Raft's configuration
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
		at += keyMark + a.config.Mux.KeyID()
	}
	return raft.ServerAddress(at), nil
}

// keyMark is between the address of another node and the public name of the token
// that is used. Raft's transport keeps connections by address: so none is taken
// for a request that was made with another token.
const keyMark = "#"

// patientTransport changes two things. Of the heartbeats of others fewer are handled beside
// Raft's main loop (see beats). And when replicating to a peer fails, the
// error is held back until the peer answers a heartbeat. Raft counts the
// errors, and after a dozen it waits ten seconds before it tries again; with one
// error for each time that a peer was away it tries again at once. Heartbeats go
// on meanwhile, with waits of at most half the heartbeat timeout.
//
// It holds no error back beyond the leadership, nor for a node that was removed.
type patientTransport struct {
	*raft.NetworkTransport
	member  func(raft.ServerID) (Member, bool)
	began   time.Time
	rest    time.Duration    // between two messages that a peer can do without
	news    *notify.Notifier // of this node's log
	beat    notify.Notifier  // a peer has answered
	beats   beats            // of others
	archive *archiveVoter    // speaks for the archive voter

	mu       sync.Mutex
	leading  context.Context                    // ends with the leadership; guarded by mu
	answered map[raft.ServerID]*notify.Notifier // a peer has answered, or was removed; guarded by mu
	last     map[raft.ServerID]time.Time        // of the last answer; guarded by mu
	misses   map[raft.ServerID]*notify.Notifier // a heartbeat was not answered; guarded by mu
}

var _ raft.Transport = (*patientTransport)(nil)
var _ raft.WithPreVote = (*patientTransport)(nil)
var _ raft.WithClose = (*patientTransport)(nil)

func newPatientTransport(member func(raft.ServerID) (Member, bool), rest time.Duration, news *notify.Notifier,
	closed <-chan struct{}, t *raft.NetworkTransport) *patientTransport {
	none, cancel := context.WithCancel(context.Background())
	cancel()
	return &patientTransport{
		NetworkTransport: t,
		member:           member,
		rest:             rest,
		began:            time.Now(),
		news:             news,
		beats:            beats{loop: make(chan raft.RPC), closed: closed},
		leading:          none,
		answered:         make(map[raft.ServerID]*notify.Notifier),
		last:             make(map[raft.ServerID]time.Time),
		misses:           make(map[raft.ServerID]*notify.Notifier),
	}
}

// AppendEntries implements [raft.Transport].
func (t *patientTransport) AppendEntries(id raft.ServerID, target raft.ServerAddress,
	req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if archivevoter.Is(string(id)) {
		return t.archive.append(id, req, resp)
	}
	heartbeat := isHeartbeat(req)
	if heartbeat {
		t.spare(id)
	}
	err := t.NetworkTransport.AppendEntries(id, target, req, resp)
	switch {
	case err == nil:
		t.heard(id)
	case heartbeat:
		t.missOf(id).Notify()
	default:
		t.wait(id)
	}
	return err
}

// InstallSnapshot implements [raft.Transport]. The archive voter gets all from this
// node's disk in any case.
func (t *patientTransport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress,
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

// missOf returns what tells that a peer has not answered a heartbeat.
func (t *patientTransport) missOf(id raft.ServerID) *notify.Notifier { return t.notifier(t.misses, id) }

// notifier returns that of a peer in answered or misses, made if need be.
func (t *patientTransport) notifier(all map[raft.ServerID]*notify.Notifier, id raft.ServerID) *notify.Notifier {
	t.mu.Lock()
	defer t.mu.Unlock()
	if all[id] == nil {
		all[id] = new(notify.Notifier)
	}
	return all[id]
}

// spare holds a heartbeat back if it is for a node without a vote: no election rests
// on those, of which there may be many.
func (t *patientTransport) spare(id raft.ServerID) {
	if m, _ := t.member(id); m.Voter {
		return
	}
	t.mu.Lock()
	leading := t.leading
	t.mu.Unlock()
	select {
	case <-time.After(t.rest):
	case <-leading.Done():
	}
}

// isHeartbeat tells the two kinds of request apart as Raft's transport does.
func isHeartbeat(req *raft.AppendEntriesRequest) bool {
	return req.PrevLogEntry == 0 && req.PrevLogTerm == 0 && len(req.Entries) == 0 && req.LeaderCommitIndex == 0
}

// heard records that a peer has answered a request.
func (t *patientTransport) heard(id raft.ServerID) {
	t.mu.Lock()
	t.last[id] = time.Now()
	t.mu.Unlock()
	t.beat.Notify()
	t.wake(id)
}

// silence returns for how long a peer has not answered.
func (t *patientTransport) silence(id raft.ServerID) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return time.Since(cmp.Or(t.last[id], t.began))
}

// answers tells whether a peer has answered within the given time.
func (t *patientTransport) answers(id raft.ServerID, within time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	at, ok := t.last[id]
	return ok && time.Since(at) < within
}

// wake ends the waits for a peer.
func (t *patientTransport) wake(id raft.ServerID) { t.notifier(t.answered, id).Notify() }

// wait returns when the peer answers, or the leadership ends.
func (t *patientTransport) wait(id raft.ServerID) {
	answered := t.notifier(t.answered, id).Next()
	t.mu.Lock()
	leading := t.leading
	t.mu.Unlock()
	if _, ok := t.member(id); !ok { // asked after the channel is made, so that a removal can't be missed
		return
	}
	select {
	case <-answered:
	case <-leading.Done():
	}
}

// setLeading says how long errors may be held back from now on.
func (t *patientTransport) setLeading(ctx context.Context) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.leading = ctx
}
