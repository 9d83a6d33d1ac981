package member

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/cluster/consensus"
	"github.com/lsnode/lsnode/cluster/discover"
	"github.com/lsnode/lsnode/cluster/identity"
	"github.com/lsnode/lsnode/cluster/mux"
	"github.com/lsnode/lsnode/cluster/rpc"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/walstream/notify"
)

// Config says which node this is and how others reach it.
type Config struct {
	DataDir   string
	Name      string
	Listen    string
	Advertise string // default: what is listened on, or the host's name
	HTTPAddr  string
	Version   string
	Peers     []string // who may know where the others are, in the forms of package discover
	Resolver  discover.Resolver
	Timing    Timing
	Logger    *slog.Logger
}

// Member is this node as the others know it: its connections, its part in Raft with the
// state that this replicates, and gossip. It is safe for concurrent use, but for Start,
// Serve, OpenGossip and Close, which come in this order, once.
type Member struct {
	config    Config
	logger    *slog.Logger
	self      string                    // the node's ID
	id        atomic.Pointer[string]    // the cluster's; "" while it belongs to none
	Machine   *Machine                  // what Raft keeps here
	Life      string                    // tells this process from others with its identity
	changed   notify.Notifier           // state, role or members
	removed   chan struct{}             // closed once this node is no member any more, or can't be one
	joinedBy  atomic.Pointer[[]string]  // peers through which it has joined in this life
	gossiping atomic.Pointer[gossiping] // set once, when the cluster's ID is known
	adopted   atomic.Int32              // a lease.Level; see AdoptLease

	// Set by Start, and not changed afterwards.
	keys      *secure.Keyring
	advertise string
	Mux       *mux.Mux
	Server    *rpc.Server
	Client    *rpc.Client
	Raft      *consensus.Consensus
	stop      context.CancelFunc // ends what the RPC server does

	mu         sync.Mutex
	confirmed  *Progress // what the state holds at least; nil: not known yet; guarded by mu
	whyRemoved error     // set when removed is closed; guarded by mu
}

// New returns the node self as a member of the cluster id, "" if it is of none yet.
func New(config Config, self, id string) *Member {
	m := &Member{config: config, logger: config.Logger, self: self, Life: identity.NewID(), removed: make(chan struct{})}
	m.id.Store(&id)
	m.Machine = NewMachine(&m.changed, config.Logger)
	m.Machine.onFailure = m.SetRemoved
	return m
}

// Start takes the port and begins to talk, with the tokens of a keyring. This node votes
// once ready is closed.
func (m *Member) Start(ctx context.Context, keys *secure.Keyring, ready <-chan struct{}) (err error) {
	m.keys = keys
	m.Mux, err = mux.Listen(ctx, mux.Config{Listen: m.config.Listen, Keyring: keys,
		Places: filepath.Join(m.config.DataDir, "places.json"), Logger: m.logger})
	if err != nil {
		return err
	}
	if m.advertise, err = advertised(ctx, m.config.Advertise, m.Mux.Addr()); err != nil {
		return err
	}
	m.Client = rpc.NewMuxClient(m.Mux)
	m.Server = rpc.NewServer(m.logger)
	m.answerPing()
	AnswerAtLeader(m, methodPropose, m.propose)
	m.Raft, err = consensus.Open(consensus.Config{
		Dir:       filepath.Join(m.config.DataDir, "raft"),
		Mux:       m.Mux,
		Advertise: m.advertise,
		Resolve:   m.resolve,
		Refuse:    m.Dropped,
		Witness:   func(id string) bool { return m.State().IsWitness(id) },
		Ready:     ready,
		Machine:   m.Machine,
		Timing:    m.config.Timing.raft(),
		Logger:    m.logger,
	})
	if why := m.Machine.Failure(); why != nil { // Raft itself only says that it found no snapshot
		return why
	}
	return err
}

// Serve begins to answer by the methods that were set.
func (m *Member) Serve() {
	serving, stop := context.WithCancel(context.Background())
	m.stop = stop
	m.Server.ServeMux(serving, m.Mux)
}

// Close ends everything at once, without a goodbye.
func (m *Member) Close() error {
	var errs []error
	closeOne := func(part io.Closer) { errs = append(errs, part.Close()) }
	if m.stop != nil {
		m.stop()
	}
	if m.Raft != nil {
		closeOne(m.Raft)
	}
	if g := m.gossiping.Load(); g != nil {
		closeOne(g)
	}
	if m.Client != nil {
		closeOne(m.Client)
	}
	if m.Mux != nil {
		closeOne(m.Mux)
	}
	return errors.Join(errs...)
}

// Fresh tells whether the data dir belongs to no cluster yet.
func (m *Member) Fresh() bool { return m.ID() == "" }

// ID returns the cluster's ID, "" while the data dir is fresh.
func (m *Member) ID() string { return *m.id.Load() }

// Self returns this node's ID.
func (m *Member) Self() string { return m.self }

// Name returns this node's name.
func (m *Member) Name() string { return m.config.Name }

// Address returns the address under which the others reach this node.
func (m *Member) Address() string { return m.advertise }

// State returns the replicated state as this node has it. It is never changed.
func (m *Member) State() *state.State { return m.Machine.State() }

// Changed returns a channel that is closed at the next change of state, role,
// members or their liveness. Get it before looking.
func (m *Member) Changed() <-chan struct{} { return m.changed.Next() }

// Await returns once done says so, which is asked at each change, or with ctx's error.
func (m *Member) Await(ctx context.Context, done func(*state.State) bool) error {
	for changed := m.Changed(); !done(m.State()); changed = m.Changed() {
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// NameOf returns a member's name, for people; its ID if it has none.
func (m *Member) NameOf(id string) string {
	if n, ok := m.State().Nodes[id]; ok {
		return n.Name
	}
	if archivevoter.Is(id) {
		return "archive"
	}
	return id
}

// Patience is how long a candidate waits for answers, and others for a leader.
func (m *Member) Patience() time.Duration { return 4*m.Timing().Lease + 10*time.Second }

// Removed returns a channel that is closed once this node is no member any more, or
// can't go on as one.
func (m *Member) Removed() <-chan struct{} { return m.removed }

// SetRemoved says why this node is no member any more, or can't go on as one. The first
// reason counts.
func (m *Member) SetRemoved(why error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.whyRemoved == nil {
		m.whyRemoved = why
		close(m.removed)
	}
}

// Removal returns why this node is no member any more, or can't go on as one; nil: it is one.
func (m *Member) Removal() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.whyRemoved
}

// Silence is how long no other host has answered when the voter without one is asked.
func (m *Member) Silence() time.Duration { return 2 * m.Timing().Renewal }

// Token returns the cluster's secret as this node uses it.
func (m *Member) Token() secure.Token {
	if m.keys == nil {
		return secure.Token{}
	}
	return m.keys.Tokens()[0]
}

// Tokens returns the tokens with which others may prove themselves to this node,
// the one that it uses first. There are two while the cluster's token is changed.
func (m *Member) Tokens() []secure.Token {
	if m.keys == nil {
		return nil
	}
	return m.keys.Tokens()
}

// Notify says that something has changed for which others wait by Changed.
func (m *Member) Notify() { m.changed.Notify() }

// JoinBy says through whom this node joins: if it is removed at once, Raft has told it of
// nobody else.
func (m *Member) JoinBy(peers []string) { m.joinedBy.Store(&peers) }

// Belong says that this node belongs to a cluster from now on.
func (m *Member) Belong(id string) { m.id.Store(&id) }
