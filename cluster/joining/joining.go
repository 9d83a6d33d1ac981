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
	methodGreet        = "cluster.greet"        // starting member to the others: is another process using its identity?
	methodKnowsWitness = "cluster.knowsWitness" // succeeds if the node's version supports witnesses
	methodLived        = "cluster.lived"        // to a dropped node or a member: was its cluster alive at a given time?
	methodDropped      = "cluster.dropped"      // recovered primary to a dropped node: it must rejoin
	methodRecovery     = "cluster.recovery"     // candidate to any node: report the last recovery
	methodMissed       = "cluster.missed"       // candidate to the members: the archive records a recovery
	methodJoin         = "cluster.join"         // this and the following go to the leader; other nodes forward them
	methodJoinWitness  = "cluster.joinWitness"  // separate, so that older versions do not admit a witness as a replica
	methodAnnounce     = "cluster.announce"     //
	methodForget       = "cluster.forget"       // from a node that was recovered by mistake: remove it
)

// Config holds this node's identity and the dependencies of a [Joining].
type Config struct {
	DataDir   string
	Node      state.Node // this node's entry, without its address
	Identity  *identity.Identity
	Keys      *rotation.Keys
	Promised  func() uint64 // returns the highest epoch that this node has promised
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
	// Heard returns when the state's primary was last heard from, or the zero time if it has not been since
	// this node started.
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
	greeted   chan struct{} // closed once this node may vote and promise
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
				return member.Empty{}, fmt.Errorf("greet as node %s: %w: node %s does", r.Node.ID, member.ErrInvalid, from)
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
