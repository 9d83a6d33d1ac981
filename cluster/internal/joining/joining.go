package joining

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/cluster/discover"
	"github.com/lsnode/lsnode/cluster/identity"
	"github.com/lsnode/lsnode/cluster/internal/reconfig"
	"github.com/lsnode/lsnode/cluster/internal/rotation"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/state"
)

const (
	methodGreet = "cluster.greet" // sent at startup to ask whether another process uses the sender's ID
	// methodLived is the RPC that asks whether a node's cluster has had a primary from a given time until now,
	// apart from short gaps. The caller uses it to detect that "lsnode recover" was run by mistake while the
	// cluster was still working.
	methodLived = "cluster.lived"
	// methodDropped tells a node that "lsnode recover" rebuilt the cluster without it, and that it must join
	// again. The rebuilt cluster's primary sends it.
	methodDropped = "cluster.dropped"
	// methodRecovery asks a node about the last run of "lsnode recover" in its cluster.
	methodRecovery = "cluster.recovery"
	// methodMissed tells a member that an operator has abandoned its cluster and started a new one with "lsnode
	// recover".
	methodMissed = "cluster.missed"
	// methodJoin requests admission to the cluster. A node that is not the leader forwards the request to the
	// leader, as it does for methodJoinWitness, methodAnnounce and methodForget.
	methodJoin = "cluster.join"
	// methodJoinWitness is the join request of a witness, a voter without databases. It has further checks.
	methodJoinWitness = "cluster.joinWitness"
	methodAnnounce    = "cluster.announce" // reports a member's current address and settings
	// methodForget asks a cluster to remove the sender. A node on which "lsnode recover" was run by mistake
	// sends it to its original cluster. Once removed, the node can safely discard its Raft state and join that
	// cluster again.
	methodForget = "cluster.forget"
)

// Config holds this node's identity and the dependencies of a [Joining].
type Config struct {
	DataDir string
	Peers   []string // the configured peers
	// Node describes this node as it should appear in the cluster's member list. The address is filled in
	// later.
	Node      state.Node
	Identity  *identity.Identity
	Keys      *rotation.Keys
	Promised  func() uint64 // returns the epoch below which this node rejects all primaries
	Opened    time.Time
	Primaries Primaries
	Timing    member.Timing
	Resolver  discover.Resolver
	Logger    *slog.Logger

	// ArchivedRecovery checks the archive for evidence that "lsnode recover" has rebuilt this cluster on
	// another node. It returns the zero value if there is none. If the function is nil, the archive is not
	// checked.
	ArchivedRecovery func(context.Context) (ArchivedRecovery, error)
}

// Primaries provides this node's view of the primary.
type Primaries interface {
	// Current returns a handle to this node's role as primary. It returns [member.ErrNoPrimary] if this node is
	// not primary.
	Current() (Primary, error)
	// Heard returns when this node last heard from the primary that is recorded in s. It returns the zero time
	// if there was no contact since this node started, and the current time on a primary with a valid lease.
	Heard(s *state.State) time.Time
}

// Primary provides the operations that this node needs, while it is primary, to add and remove members. A value
// is valid for one term as primary.
type Primary interface {
	// Epoch returns the epoch in which this node is primary. It is positive.
	Epoch() uint64
	// Voters returns the object that adds and removes members. It is valid until this node's term as primary
	// ends.
	Voters() *reconfig.Voters
	// GoBeyond makes this node step down as primary, and ensures that the next primary's epoch exceeds the
	// given one. Call it when a joining node has already seen that epoch, because such a node rejects primaries
	// of lower epochs.
	//
	// It never returns nil. On success it returns [member.ErrNoPrimary], since the cluster now has no primary.
	GoBeyond(ctx context.Context, epoch uint64) error
}

// Joining manages cluster membership for this node. It joins or bootstraps a cluster, and keeps this node's
// address and settings up to date in the replicated state. While this node is primary, it also admits other
// nodes.
//
// Bootstrap, Join, Run and TakePart may each be called only once. The other methods are safe for concurrent
// use.
type Joining struct {
	member    *member.Member
	config    Config
	primaries Primaries
	greeted   chan struct{} // closed once this node may vote in Raft and grant leases
	refused   atomic.Bool   // other nodes reject this node's token
	// replaced is true if this node knows that "lsnode recover" on another node has rebuilt the cluster without
	// this node.
	replaced atomic.Bool
	missedMu sync.Mutex // serializes calls of recovery.SaveMissed

	noInbound     atomic.Bool // the leader could not connect to this node
	warnedInbound time.Time   // when that was last logged; used only by Join and then by Run
}

// New returns the Joining that manages the membership of the local node m.
func New(m *member.Member, config Config) *Joining {
	return &Joining{member: m, config: config, primaries: config.Primaries, greeted: make(chan struct{})}
}

// Answer registers the RPC handlers of this package, for both members and joining nodes.
func (j *Joining) Answer() {
	j.member.Server.Handle(methodGreet,
		member.Method(func(ctx context.Context, from string, r nodeRequest) (member.Empty, error) {
			if r.Node.ID != from {
				return member.Empty{}, fmt.Errorf("greet as node %s: %w: the request came from node %s", r.Node.ID,
					member.ErrInvalid, from)
			}
			return member.Empty{}, j.handleGreet(ctx, r)
		}))
	j.member.Server.Handle(methodRecovery, member.Method(j.handleRecovery))
	j.member.Server.Handle(methodMissed, member.Method(j.handleMissed))
	j.member.Server.Handle(methodLived,
		member.Method(func(_ context.Context, _ string, r livedRequest) (livedResponse, error) {
			return j.handleLived(r), nil
		}))
	j.member.Server.Handle(methodDropped,
		member.Method(func(_ context.Context, _ string, r droppedRequest) (member.Empty, error) {
			return member.Empty{}, j.handleDropped(r)
		}))
	member.AnswerAtLeader(j.member, methodJoin, j.admit)
	member.AnswerAtLeader(j.member, methodJoinWitness, j.admitWitness)
	member.AnswerAtLeader(j.member, methodAnnounce, j.handleAnnounce)
	member.AnswerAtLeader(j.member, methodForget, j.handleForget)
}

// MayVote returns a channel that is closed once this node may vote and grant leases.
func (j *Joining) MayVote() <-chan struct{} { return j.greeted }

// TakePart allows this node to vote and grant leases. It must be called at most once.
func (j *Joining) TakePart() { close(j.greeted) }
