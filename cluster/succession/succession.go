package succession

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/cluster/internal/clock"
	"github.com/lsnode/lsnode/cluster/lease"
	"github.com/lsnode/lsnode/cluster/member"
)

// quiet is for how long no primary has renewed its lease here. It is safe for
// concurrent use.
type quiet struct {
	over *time.Timer // fires when the lease is over, unless there is another renewal before

	mu    sync.Mutex
	after time.Duration // guarded by mu; how long the primary may write after the last renewal
	last  time.Duration // guarded by mu; the clock of leases
	from  string        // guarded by mu; the primary's ID
	term  uint64        // guarded by mu; Raft's at that time
}

func newQuiet(after time.Duration) *quiet {
	q := &quiet{after: after, over: time.NewTimer(after), last: clock.Now()}
	q.over.Stop()
	return q
}

// end takes a renewal.
func (q *quiet) end(from string, term uint64, after time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.last, q.from, q.term, q.after = clock.Now(), from, term, after
	q.over.Reset(q.after)
}

// limit returns for how long it has to be quiet before the primary's lease is over.
func (q *quiet) limit() time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.after
}

// since returns for how long it has been quiet, and whose renewals have stopped.
func (q *quiet) since() (length time.Duration, primary string, term uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return clock.Now() - q.last, q.from, q.term
}

// Config says how fit this node is to succeed a primary, and whom it asks besides
// the other hosts.
type Config struct {
	Timing   member.Timing
	Priority int
	Abstains func() bool // whether the databases don't want this node to be primary now
	Full     func() bool // whether a disk of this node is full; nil: never
	Archive  Archive
	Logger   *slog.Logger
}

// Archive is the archive where it votes.
type Archive interface {
	// Quiet tells whether the voter of an ID knows that no claim to the lease stands. It
	// takes a moment at most.
	Quiet(ctx context.Context, id string) bool
}

// Succession has this node stand for election where a primary is heard no more. It is safe
// for concurrent use, but for Run, which is called once.
type Succession struct {
	member *member.Member
	config Config
	quiet  *quiet
}

// New returns that of a member, which has heard a primary now.
func New(m *member.Member, config Config) *Succession {
	return &Succession{member: m, config: config, quiet: newQuiet(config.Timing.Lease - config.Timing.Margin)}
}

// Renewed is [Succession.RenewedFor] with the configured lease.
func (s *Succession) Renewed(primary string) { s.RenewedFor(primary, s.config.Timing.Lease) }

// RenewedFor records that this node has granted the primary a lease of the given length.
func (s *Succession) RenewedFor(primary string, length time.Duration) {
	t := s.config.Timing.At(lease.LevelOf(length))
	s.quiet.end(primary, s.member.Raft.Status().Term, t.Lease-t.Margin)
}

// quietAnswer is what a voter says to one that doesn't hear the primary any more.
type quietAnswer struct {
	Fitness
	Quiet time.Duration `json:"quiet"` // for how long it has heard none either
}

// Run has this node stand for election as soon as a primary's lease is over
// because no majority hears it. Raft's own followers wait for a random time, longer
// than that, and for a second one if theirs don't end together. Where this fails it is
// still Raft that elects.
func (s *Succession) Run(ctx context.Context) {
	for {
		select {
		case <-s.quiet.over.C:
			s.succeed(ctx)
		case <-ctx.Done():
			return
		}
	}
}

// succeed returns when somebody else leads, or the primary is heard again. The fittest
// of those that don't hear it stands first; if that comes to nothing, the next one.
func (s *Succession) succeed(ctx context.Context) {
	for turn := 0; ctx.Err() == nil; {
		length, primary, term := s.quiet.since()
		leader := s.member.Leader()
		// Who was elected since, or is candidate still, is at work: whether it lives is for Raft to say.
		busy := leader != "" && (leader != primary || s.member.Raft.Status().Term != term ||
			s.member.State().Candidate == leader)
		if length < s.quiet.limit() || busy || !s.member.IsVoter(s.member.Self()) {
			return
		}
		rank, wait := s.askQuiet(ctx, primary)
		if wait == 0 {
			if rank == turn {
				s.config.Logger.Info("stand for election: no majority hears the primary", "primary", s.member.NameOf(primary),
					"for", length)
				if _, err := s.campaign(ctx, primary); err != nil {
					s.config.Logger.Warn("stand for election", "error", err)
				}
			}
			turn++
			wait = s.member.Timing().Lease / 2
		}
		select {
		case <-time.After(wait):
		case <-ctx.Done():
		}
	}
}

// askQuiet asks the other voters whether they hear the primary. wait is zero if no
// majority does, and otherwise when to ask again. rank is how many of those that don't
// are fitter to be elected than this node; -1: it is not to be.
func (s *Succession) askQuiet(ctx context.Context, primary string) (rank int, wait time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, s.member.Timing().Renewal)
	defer cancel()
	voters := s.member.Voters() // in the same order everywhere
	answers := make([]quietAnswer, len(voters))
	var wg sync.WaitGroup
	for i, v := range voters {
		switch {
		case v == primary:
		case v == s.member.Self():
			answers[i] = quietAnswer{Fitness: s.Fitness(), Quiet: s.quiet.limit()}
		case archivevoter.Is(v):
			wg.Go(func() { answers[i] = s.askArchive(context.WithoutCancel(ctx), v) })
		default:
			wg.Go(func() {
				if err := s.member.Call(ctx, v, methodQuiet, member.Empty{}, &answers[i]); err != nil {
					answers[i] = quietAnswer{}
				}
			})
		}
	}
	wg.Wait()
	return s.judgeQuiet(voters, answers)
}

// askArchive is what the archive voter says: whether its claim to the lease stands.
func (s *Succession) askArchive(ctx context.Context, id string) quietAnswer {
	answer := quietAnswer{Fitness: Fitness{Abstains: true}}
	if s.config.Archive.Quiet(ctx, id) {
		answer.Quiet = s.quiet.limit()
	}
	return answer
}

// judgeQuiet is askQuiet once all have answered, or not: then their answer is zero.
func (s *Succession) judgeQuiet(voters []string, answers []quietAnswer) (rank int, wait time.Duration) {
	self := slices.Index(voters, s.member.Self())
	if self < 0 {
		return -1, s.member.Timing().Lease
	}
	own := answers[self]
	var lengths []time.Duration
	for i, a := range answers {
		lengths = append(lengths, a.Quiet)
		order := cmp.Or(a.compare(own.Fitness), cmp.Compare(self, i))
		if a.Quiet >= s.quiet.limit() && order > 0 {
			rank++
		}
	}
	if own.Abstains {
		rank = -1
	}
	slices.Sort(lengths)
	return rank, max(s.quiet.limit()-lengths[(len(lengths)-1)/2], 0)
}

// Fitness returns that of this node.
func (s *Succession) Fitness() Fitness {
	return Fitness{
		LastIndex: s.member.Raft.LastIndex(), Priority: s.config.Priority,
		Full: s.config.Full != nil && s.config.Full(),
		Abstains: s.config.Abstains() || !s.member.IsVoter(s.member.Self()) ||
			!s.member.State().MayBePrimary(s.member.Self()),
	}
}

// campaign stands for election at once, in place of a node that can't be primary any
// more. Somebody who leads already is left alone.
func (s *Succession) campaign(ctx context.Context, from string) (began bool, err error) {
	if leader := s.member.Leader(); leader != "" && leader != from {
		return true, nil
	}
	return s.member.Raft.Campaign(ctx)
}

// Willing tells whether another voter answers that it can be primary now.
func (s *Succession) Willing(ctx context.Context, id string) bool {
	ctx, cancel := context.WithTimeout(ctx, s.member.Timing().Lease)
	defer cancel()
	var answer quietAnswer
	return !s.member.State().IsWitness(id) && s.member.Call(ctx, id, methodQuiet, member.Empty{}, &answer) == nil &&
		!answer.Abstains
}

// Fittest returns the other voters that keep databases and answer, the fittest first.
func (s *Succession) Fittest(ctx context.Context) []string {
	others := slices.DeleteFunc(slices.Clone(s.member.State().Keepers(s.member.Voters())),
		func(id string) bool { return id == s.member.Self() })
	fitness := s.Survey(ctx, others)
	return slices.SortedFunc(maps.Keys(fitness), func(a, b string) int {
		return cmp.Or(fitness[b].compare(fitness[a]), cmp.Compare(a, b))
	})
}

// Survey queries the fitness of other members concurrently, and returns it by ID. A member that does not respond
// within a lease is left out.
func (s *Succession) Survey(ctx context.Context, ids []string) map[string]Fitness {
	ctx, cancel := context.WithTimeout(ctx, s.member.Timing().Lease)
	defer cancel()
	var (
		mu     sync.Mutex
		asking sync.WaitGroup
	)
	fitness := map[string]Fitness{}
	for _, id := range ids {
		asking.Go(func() {
			var answer quietAnswer
			if err := s.member.Call(ctx, id, methodQuiet, member.Empty{}, &answer); err != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			fitness[id] = answer.Fitness
		})
	}
	asking.Wait()
	return fitness
}

// Answer sets what this node answers those who hear no primary.
func (s *Succession) Answer() {
	s.member.Server.Handle(methodQuiet, member.Method(func(context.Context, string, member.Empty) (quietAnswer, error) {
		length, _, _ := s.quiet.since()
		return quietAnswer{Fitness: s.Fitness(), Quiet: length}, nil
	}))
	s.member.Server.Handle(methodCampaign,
		member.Method(func(ctx context.Context, from string, _ member.Empty) (campaignAnswer, error) {
			began, err := s.campaign(ctx, from)
			return campaignAnswer{Began: began}, err
		}))
}
