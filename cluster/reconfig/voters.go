package reconfig

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/cluster/aligned"
	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/cluster/consensus"
	"github.com/lsnode/lsnode/cluster/internal/clock"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/promise"
	"github.com/lsnode/lsnode/cluster/state"
)

// Copies is what a primary's databases say of those that others have.
type Copies interface {
	// CaughtUp tells whether a member has durable everything whose sync was acknowledged,
	// and keeps up with what is shipped: so that it may count as a voter.
	CaughtUp(node string) bool
	// Expect answers no sync any more before the nodes that keep up have it durable too,
	// until release is called, which may be called again.
	Expect(nodes []string) (release func())
}

// Config says for which primary's term voters change.
type Config struct {
	Term   uint64 // of Raft
	Keeper *promise.Keeper
	Copies Copies
	Timing member.Timing
	Logger *slog.Logger
}

// Voters changes who votes, and who is a member, in one term of a primary. Within comes
// first; the other methods may be called at any time after it.
type Voters struct {
	member  *member.Member
	term    uint64
	keeper  *promise.Keeper
	copies  Copies
	archive *ArchiveSession // what the archive does for them; set by NewSession
	timing  member.Timing
	logger  *slog.Logger

	managing context.Context // set by Within
	mu       sync.Mutex      // held while members change
	leaving  atomic.Bool     // see Leave
	gathered time.Time       // when syncs last waited for voters to be; of Run's goroutine
}

// currentTiming returns the configured timing at the cluster's level.
func (vs *Voters) currentTiming() member.Timing { return vs.timing.At(vs.member.Timing().Level()) }

// New returns the voters as the keeper of the lease is to count them from now on.
func New(m *member.Member, config Config) *Voters {
	vs := &Voters{member: m, term: config.Term, keeper: config.Keeper, copies: config.Copies, timing: config.Timing,
		logger: config.Logger}
	vs.refresh()
	return vs
}

// Within says that members change only until ctx ends, which is before the term does.
func (vs *Voters) Within(ctx context.Context) { vs.managing = ctx }

// Done returns a channel that is closed once members change no more.
func (vs *Voters) Done() <-chan struct{} { return vs.managing.Done() }

// Settle waits for a change that is under way; none begins before resume is called.
func (vs *Voters) Settle() (resume func()) {
	vs.mu.Lock()
	return vs.mu.Unlock
}

// Leave says that this node hands its place over, and that two voters are wanted for that,
// until stay is called.
func (vs *Voters) Leave() (stay func()) {
	vs.leaving.Store(true)
	return func() { vs.leaving.Store(false) }
}

// Leaving tells whether this node hands its place over.
func (vs *Voters) Leaving() bool { return vs.leaving.Load() }

// Change runs a change of the members within the term, one at a time, while the
// lease is held; the lease then counts over the new configuration. The change
// gets a ctx that ends with the term, and the configuration that what it checks
// is about: Raft refuses it if that is not the newest any more.
func (vs *Voters) Change(ctx context.Context, do func(ctx context.Context, since uint64) error) error {
	vs.mu.Lock()
	defer vs.mu.Unlock()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(vs.managing, cancel)()
	if vs.managing.Err() != nil || vs.keeper.Until() <= clock.Now() {
		return member.ErrNoPrimary
	}
	since, err := vs.member.Raft.Settled(ctx)
	if err != nil {
		return err
	}
	err = do(ctx, since)
	vs.refresh()
	vs.member.Notify()
	return err
}

// Remove takes a member out of Raft's configuration, then out of the state.
func (vs *Voters) Remove(ctx context.Context, id string) error {
	err := vs.Change(ctx, func(ctx context.Context, since uint64) error {
		members := vs.member.Raft.Configuration()
		if !slices.ContainsFunc(members, func(m consensus.Member) bool { return m.ID == id }) {
			return nil
		}
		remaining := member.VotersBut(members, id)
		defer vs.Expect(remaining)()
		if err := vs.archive.Await(ctx, remaining); err != nil {
			return err
		}
		if err := vs.AwaitCaughtUp(ctx, func() error { return vs.MajorityOf(remaining) }); err != nil {
			return err
		}
		return vs.member.Raft.Remove(ctx, id, since)
	})
	if err != nil {
		return fmt.Errorf("remove node %s: %w", vs.member.NameOf(id), err)
	}
	if _, err := vs.member.Apply(ctx, state.Command{RemoveNode: &state.RemoveNode{ID: id}}); err != nil {
		return fmt.Errorf("remove node %s: %w", vs.member.NameOf(id), err)
	}
	return nil
}

// FinishRemovals forgets members that Raft's configuration hasn't: an earlier primary was cut off
// while it removed or admitted them. Nobody tells such a node anything; so it finds out. It is called
// before anybody can join in this term.
func (vs *Voters) FinishRemovals(ctx context.Context) {
	if !vs.member.IsVoter(vs.member.Self()) {
		return // the configuration is not known now
	}
	members := vs.member.Raft.Configuration()
	for id, n := range vs.member.State().Nodes {
		if slices.ContainsFunc(members, func(m consensus.Member) bool { return m.ID == id }) {
			continue
		}
		if _, err := vs.member.Apply(ctx, state.Command{RemoveNode: &state.RemoveNode{ID: id}}); err != nil {
			vs.logger.Warn("finish the removal of a node", "node", n.Name, "error", err)
			continue
		}
		vs.logger.Info("node was removed: an earlier primary had begun it", "node", n.Name, "id", id)
	}
}

// MajorityOf tells whether so many of these voters have everything that was
// acknowledged that each majority has one of them: only then may they be the voters.
func (vs *Voters) MajorityOf(voters []string) error {
	voters = slices.DeleteFunc(slices.Clone(voters), archivevoter.Is) // any majority with it has one of these as well
	have, keepers := 0, vs.member.State().Keepers(voters)
	for _, v := range keepers {
		if vs.copies.CaughtUp(v) {
			have++
		}
	}
	if have < state.Caught(len(voters), len(voters)-len(keepers)) {
		return fmt.Errorf("leave %d voters: %w: %d of them have everything", len(voters), member.ErrNotCaughtUp, have)
	}
	return nil
}

// AwaitCaughtUp repeats a check for a few seconds while it fails because a node has
// not caught up: under load every node lacks something at most moments. One that
// has just come back is given a lease's length to be heard of.
func (vs *Voters) AwaitCaughtUp(ctx context.Context, check func() error) error {
	ctx, cancel := context.WithTimeout(ctx, vs.currentTiming().Lease+3*time.Second)
	defer cancel()
	heard := time.Now().Add(vs.currentTiming().Lease)
	ticker := time.NewTicker(10 * time.Millisecond)
	defer ticker.Stop()
	for {
		err := check()
		silent := errors.Is(err, member.ErrUnreachable) && time.Now().Before(heard)
		if !silent && !errors.Is(err, member.ErrNotCaughtUp) {
			return err
		}
		select {
		case <-ticker.C:
		case <-vs.managing.Done():
			return member.ErrNoPrimary
		case <-ctx.Done():
			return err
		}
	}
}

// Run makes voters of members that have caught up, and the reverse.
func (vs *Voters) Run(ctx context.Context) {
	// What a node has durable changes all the time and is not notified here.
	for {
		select {
		case <-aligned.After(max(2*vs.currentTiming().Renewal, 100*time.Millisecond)):
		case <-ctx.Done():
			return
		}
		if err := vs.adjust(ctx); err != nil && ctx.Err() == nil {
			vs.logger.Warn("change voters", "error", err)
		}
	}
}

// adjust does the next step. Two voters fail more often than one, so the second
// voter comes only together with a third, and goes with it.
func (vs *Voters) adjust(ctx context.Context) error {
	members := vs.member.Raft.Configuration()
	ready, release := vs.gather(ctx, members)
	defer release()
	ready, surplus := vs.weighWitness(members, ready)
	voters := member.VotersBut(members, "")
	for _, v := range voters {
		if n, ok := vs.member.State().Nodes[v]; ok && n.Nonvoter && v != vs.member.Self() {
			return vs.demote(ctx, v, "it wishes to be a read replica")
		}
	}
	done, err := vs.archive.Adjust(ctx, members, ready)
	if err != nil && ctx.Err() == nil {
		vs.logger.Warn("change voters", "error", err)
	}
	if done {
		return nil
	}
	switch {
	case len(voters) == 1 && len(ready) < 2:
		return nil
	case vs.leaving.Load():
		return nil
	case len(voters) == 2 && len(ready) == 0:
		for _, v := range voters {
			if v != vs.member.Self() {
				return vs.demote(ctx, v, "two voters fail more often than one")
			}
		}
	}
	for _, m := range ready {
		if err := vs.AddVoter(ctx, m); err != nil {
			return err
		}
	}
	if surplus != "" {
		return vs.demote(ctx, surplus, "a witness votes only beside an even number of voters with databases")
	}
	return nil
}

// gather returns the members that can become voters now, and has them stay so
// until release is called. Those that could but for what is acknowledged at every
// moment are waited for a little, seldom: nothing is acknowledged meanwhile.
func (vs *Voters) gather(ctx context.Context, members []consensus.Member) (ready []consensus.Member, release func()) {
	ready, near := vs.ready(members)
	if len(near) == 0 || time.Since(vs.gathered) < gatherPause {
		return ready, func() {}
	}
	vs.gathered = time.Now()
	release = vs.Expect(near)
	ctx, cancel := context.WithTimeout(ctx, gatherWait)
	defer cancel()
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	for len(near) > 0 {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ready, release
		}
		ready, near = vs.ready(members)
	}
	return ready, release
}

// Expect is [Copies.Expect] for a while: a node that dies meanwhile holds up those
// who sync no longer than that.
func (vs *Voters) Expect(nodes []string) (release func()) {
	end := vs.copies.Expect(nodes)
	timer := time.AfterFunc(ExpectAtMost, end)
	return func() {
		timer.Stop()
		end()
	}
}

const (
	// gatherWait is how long nodes that are to become voters are waited for,
	// gatherPause how seldom.
	gatherWait  = 250 * time.Millisecond
	gatherPause = 2 * time.Second
	// ExpectAtMost bounds how long those who sync wait for nodes that do not
	// count for them.
	ExpectAtMost = time.Second
)

// ready returns the members with databases that can become voters now, and the IDs of
// those that want to and may lack something.
func (vs *Voters) ready(members []consensus.Member) (ready []consensus.Member, others []string) {
	nodes := vs.member.State().Nodes
	for _, m := range members {
		n, ok := nodes[m.ID]
		switch {
		case !ok || m.Voter || n.Nonvoter || n.Witness || !vs.keeper.Fresh(m.ID):
		case vs.copies.CaughtUp(m.ID):
			ready = append(ready, m)
		default:
			others = append(others, m.ID)
		}
	}
	return ready, others
}

// AddVoter makes a member a voter that promises and has what was acknowledged.
func (vs *Voters) AddVoter(ctx context.Context, m consensus.Member) error {
	ctx, cancel := context.WithTimeout(ctx, vs.member.Patience())
	defer cancel()
	err := vs.Change(ctx, func(ctx context.Context, since uint64) error {
		// It may have left since it was found to be ready, and Raft would take it for a
		// new one: a voter that nobody knows, and that never answers.
		if !slices.ContainsFunc(vs.member.Raft.Configuration(), func(now consensus.Member) bool { return now.ID == m.ID }) {
			return member.ErrUnknownNode
		}
		if err := vs.awaitFit(ctx, m.ID); err != nil {
			return err
		}
		return vs.member.Raft.AddVoter(ctx, m.ID, m.Address, since)
	})
	if err != nil {
		return fmt.Errorf("make %s a voter: %w", vs.member.NameOf(m.ID), err)
	}
	vs.logger.Info("node is a voter now", "node", vs.member.NameOf(m.ID), "voters", len(vs.member.Voters()))
	return nil
}

func (vs *Voters) demote(ctx context.Context, id, reason string) error {
	ctx, cancel := context.WithTimeout(ctx, vs.member.Patience())
	defer cancel()
	err := vs.Change(ctx, func(ctx context.Context, since uint64) error {
		if err := vs.MajorityOf(member.VotersBut(vs.member.Raft.Configuration(), id)); err != nil {
			return err
		}
		return vs.member.Raft.Demote(ctx, id, since)
	})
	if err != nil {
		return fmt.Errorf("make %s a non-voter: %w", vs.member.NameOf(id), err)
	}
	vs.logger.Info("node is no voter any more", "node", vs.member.NameOf(id), "reason", reason)
	return nil
}

// refresh gives the keeper the members of the newest configuration.
func (vs *Voters) refresh() {
	var all []string
	for _, m := range vs.member.Raft.Configuration() {
		if !archivevoter.Is(m.ID) { // package reconfig renews with it
			all = append(all, m.ID)
		}
	}
	vs.keeper.SetMembers(vs.Counting, all)
}

// Counting returns the voters of the newest configuration, committed or not, if it
// is of the Raft term in which this one began, or an earlier one. A later leader may have
// made voters of nodes that have promised it nothing but are counted here, and
// have acknowledged here what they gave up to become voters there.
func (vs *Voters) Counting() (ids []string, ok bool) {
	ids = vs.member.Raft.Voters() // before the term: a later one is known before its entries are
	return ids, vs.member.Raft.Status().Term == vs.term
}
