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
	methodGreet        = "cluster.greet"        // a member that has started to the others
	methodKnowsWitness = "cluster.knowsWitness" // anyone to anyone: whether it knows what a witness is
	methodLived        = "cluster.lived"        // the primary to who was dropped by a recovery, first
	methodDropped      = "cluster.dropped"      // the same, then
	methodRecovery     = "cluster.recovery"     // a candidate to anyone: which recovery it continues from
	methodMissed       = "cluster.missed"       // a candidate to the members: the archive records a recovery
	methodJoin         = "cluster.join"         // the rest: to the leader, passed on by others
	methodJoinWitness  = "cluster.joinWitness"  // as methodJoin, of which older programs would take the witness for a copy
	methodAnnounce     = "cluster.announce"     //
	methodForget       = "cluster.forget"       // by who was recovered by mistake
)

// Config says who this node is, and what it has from earlier lives.
type Config struct {
	DataDir   string
	Node      state.Node // as it wants to be known, but for its address
	Identity  *identity.Identity
	Keys      *rotation.Keys
	Promised  func() uint64 // the highest epoch that it has answered
	Opened    time.Time
	Primaries Primaries
	Timing    member.Timing
	Resolver  discover.Resolver
	Logger    *slog.Logger

	// ArchivedRecovery reads from the archive whether a recovery has replaced this cluster; nil: no archive.
	ArchivedRecovery func(context.Context) (ArchivedRecovery, error)
}

// Primaries is what this node knows of who is primary.
type Primaries interface {
	// Current returns this node as primary, or [member.ErrNoPrimary].
	Current() (Primary, error)
	// Heard returns the last sign of life of a state's primary, zero if there was none since
	// this node has started.
	Heard(s *state.State) time.Time
}

// Primary is this node as primary, who takes members in and out.
type Primary interface {
	// Epoch returns its term's epoch, which is positive.
	Epoch() uint64
	// Voters returns those that the primary may change until the term ends.
	Voters() *reconfig.Voters
	// GoBeyond ends the term for one above an epoch that somebody else has reached, and
	// returns an error.
	GoBeyond(ctx context.Context, epoch uint64) error
}

// Joining is how this node becomes a member and stays known as one, and how it takes others
// in as primary. It is safe for concurrent use, but for Bootstrap, Join and Run, of which
// each is called once.
type Joining struct {
	member    *member.Member
	config    Config
	primaries Primaries
	greeted   chan struct{} // closed once this node may vote and promise
	refused   atomic.Bool   // see Refused
	replaced  atomic.Bool   // see Replaced
	missedMu  sync.Mutex    // held while the missed recovery is stored
}

// New returns that of a member.
func New(m *member.Member, config Config) *Joining {
	return &Joining{member: m, config: config, primaries: config.Primaries, greeted: make(chan struct{})}
}

// Answer sets what this node answers other nodes, members or not yet.
func (j *Joining) Answer() {
	j.member.Server.Handle(methodGreet,
		member.Method(func(ctx context.Context, from string, r nodeRequest) (member.Empty, error) {
			if r.Node.ID != from {
				return member.Empty{}, fmt.Errorf("greet as node %s: %w: node %s does", r.Node.ID, member.ErrInvalid, from)
			}
			return member.Empty{}, j.answerGreeting(ctx, r)
		}))
	j.member.Know(methodKnowsWitness)
	j.member.Server.Handle(methodRecovery, member.Method(j.answerRecovery))
	j.member.Server.Handle(methodMissed, member.Method(j.answerMissed))
	j.member.Server.Handle(methodLived,
		member.Method(func(_ context.Context, _ string, r livedRequest) (livedAnswer, error) {
			return j.answerLived(r), nil
		}))
	j.member.Server.Handle(methodDropped,
		member.Method(func(_ context.Context, _ string, r droppedRequest) (member.Empty, error) {
			return member.Empty{}, j.answerDropped(r)
		}))
	member.AnswerAtLeader(j.member, methodJoin, j.admit)
	j.member.Server.Handle(methodJoinWitness,
		member.Method(func(ctx context.Context, from string, r nodeRequest) (joinResponse, error) {
			response, err := member.AtLeader(ctx, j.member, from, methodJoinWitness, r, j.admitWitness)
			return response, joinedOld(err, "the primary")
		}))
	member.AnswerAtLeader(j.member, methodAnnounce, j.readdress)
	member.AnswerAtLeader(j.member, methodForget, j.forget)
}

// MayVote returns a channel that is closed once this node may vote and promise.
func (j *Joining) MayVote() <-chan struct{} { return j.greeted }

// TakePart has this node vote and promise from now on.
func (j *Joining) TakePart() { close(j.greeted) }
