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
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/reconfig"
	"github.com/lsnode/lsnode/cluster/rotation"
	"github.com/lsnode/lsnode/cluster/state"
)

const (
	methodGreet        = "cluster.greet"        // sent at startup to ask whether another process uses the sender's ID
	methodKnowsWitness = "cluster.knowsWitness" // succeeds if the node's version supports witnesses
	methodLived        = "cluster.lived"        // asks whether the receiver's cluster had a primary at a given time
	methodDropped      = "cluster.dropped"      // sent by a recovered cluster's primary to make an excluded node rejoin
	// requests the last quorum-loss recovery that the receiver's state records
	methodRecovery = "cluster.recovery"
	// notifies a member of a quorum-loss recovery that was found in the archive
	methodMissed = "cluster.missed"
	// methodJoin requests admission to the cluster. Other nodes forward it and the three methods below to the
	// leader.
	methodJoin        = "cluster.join"
	methodJoinWitness = "cluster.joinWitness" // separate, so that older versions do not admit a witness as a replica
	methodAnnounce    = "cluster.announce"    // reports a member's current address and settings
	// sent by a node on which "lsnode recover" was run by mistake, to have itself removed
	methodForget = "cluster.forget"
)

// Config holds this node's identity and the dependencies of a [Joining].
type Config struct {
	DataDir   string
	Node      state.Node // this node's entry for the replicated state, without its address
	Identity  *identity.Identity
	Keys      *rotation.Keys
	Promised  func() uint64 // returns the epoch below which this node rejects all primaries
	Opened    time.Time
	Primaries Primaries
	Timing    member.Timing
	Resolver  discover.Resolver
	Logger    *slog.Logger

	// ArchivedRecovery reads from the archive whether a recovery has replaced this cluster. It is nil if there
	// is no archive.
	ArchivedRecovery func(context.Context) (ArchivedRecovery, error)
}

// Primaries provides this node's view of the primary.
type Primaries interface {
	// Current returns this node's term if it is primary, and otherwise [member.ErrNoPrimary].
	Current() (Primary, error)
	// Heard returns when this node last heard from the primary that s names, or the zero time if it has not
	// since it started.
	Heard(s *state.State) time.Time
}

// Primary is this node's term as primary, in which it adds and removes members.
type Primary interface {
	// Epoch returns the term's epoch, which is positive.
	Epoch() uint64
	// Voters returns the manager of membership changes, which is valid until the term ends.
	Voters() *reconfig.Voters
	// GoBeyond ends the term and makes the next term's epoch exceed the given one, which another node has
	// reached. It always returns an error.
	GoBeyond(ctx context.Context, epoch uint64) error
}

// Joining makes this node a member, keeps its entry up to date, and admits other nodes while this node is
// primary. Bootstrap, Join and Run may each be called only once. The other methods are safe for concurrent
// use.
type Joining struct {
	member    *member.Member
	config    Config
	primaries Primaries
	greeted   chan struct{} // closed once this node may vote in Raft and grant leases
	refused   atomic.Bool   // other nodes reject this node's token
	replaced  atomic.Bool   // a recovery on another node has replaced this cluster
	missedMu  sync.Mutex    // serializes calls of recovery.SaveMissed
}

// New returns a member's Joining.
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
	j.member.Know(methodKnowsWitness)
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
	j.member.Server.Handle(methodJoinWitness,
		member.Method(func(ctx context.Context, from string, r nodeRequest) (joinResponse, error) {
			response, err := member.AtLeader(ctx, j.member, from, methodJoinWitness, r, j.admitWitness)
			return response, explainWitnessError(err, "the primary")
		}))
	member.AnswerAtLeader(j.member, methodAnnounce, j.handleAnnounce)
	member.AnswerAtLeader(j.member, methodForget, j.handleForget)
}

// MayVote returns a channel that is closed once this node may vote and grant leases.
func (j *Joining) MayVote() <-chan struct{} { return j.greeted }

// TakePart allows this node to vote and grant leases. It must be called at most once.
func (j *Joining) TakePart() { close(j.greeted) }
