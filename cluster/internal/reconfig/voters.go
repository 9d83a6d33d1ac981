package reconfig

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/cluster/internal/clock"
	"github.com/lsnode/lsnode/cluster/internal/consensus"
	"github.com/lsnode/lsnode/cluster/leasing"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
	"github.com/lsnode/lsnode/internal/sys/vtime"
)

// Replicas is the primary's view of replication progress on the other nodes.
type Replicas interface {
	// CaughtUp reports whether a member may count as a voter: every acknowledged commit is durable on it, and
	// it keeps up with the shipped commits.
	CaughtUp(node string) bool
	// A client's sync request normally waits until a quorum has stored all earlier commits. The Expect method
	// makes it wait for the given nodes too, so that they can catch up. Nodes that are down or far behind are
	// ignored.
	//
	// The returned function ends this requirement, and is safe to call twice.
	Expect(nodes []string) (release func())
}

// Config holds the Raft term and the dependencies of a [Voters].
type Config struct {
	Term   uint64 // the Raft term
	Keeper *leasing.Keeper
	Copies Replicas
	Timing member.Timing
	Logger *slog.Logger
}

// Voters changes the cluster's voters and members while this node is primary. Each term has its own Voters.
// Call [Voters.Within] first, to set the context that ends with the term. After that, the other methods are
// safe for concurrent use.
type Voters struct {
	member  *member.Member
	term    uint64
	keeper  *leasing.Keeper
	copies  Replicas
	archive *ArchiveSession // set by ArchiveVoter.NewSession
	timing  member.Timing
	logger  *slog.Logger

	// termCtx is canceled when this primary must stop changing the membership. [Voters.Within] sets it.
	termCtx  context.Context
	mu       vtime.Mutex // held during a membership change
	renewing []string    // the nodes that the Keeper asks to renew the lease; guarded by mu
	// leaving counts the calls of [Voters.Leave] that are in effect.
	leaving atomic.Int32
	// A node can become a voter only when it has every acknowledged commit. The primary sometimes delays new
	// acknowledgements so that lagging nodes can reach that point. lastCatchUp is when the last such delay
	// started, for rate limiting. Only Run's goroutine uses it.
	lastCatchUp time.Time
}

// currentTiming returns this node's lease duration and related timeouts. With automatic timing, they grow when
// the cluster finds the network slow.
func (vs *Voters) currentTiming() member.Timing { return vs.timing.At(vs.member.Timing().Level()) }

// New returns a [Voters], which manages cluster membership during one term of a primary. New also gives
// config.Keeper the current member list, so that lease renewal requests go to those members.
func New(m *member.Member, config Config) *Voters {
	vs := &Voters{member: m, term: config.Term, keeper: config.Keeper, copies: config.Copies, timing: config.Timing,
		logger: config.Logger}
	vs.refresh()
	return vs
}

// The Within method allows membership changes until ctx is done. The caller must cancel ctx before this node
// stops being primary.
func (vs *Voters) Within(ctx context.Context) { vs.termCtx = ctx }

// Done returns a channel that is closed once no more membership changes are allowed.
func (vs *Voters) Done() <-chan struct{} { return vs.termCtx.Done() }

// Settle waits for any membership change in progress to finish, and blocks further membership changes until
// resume is called.
func (vs *Voters) Settle() (resume func()) {
	vs.mu.Lock()
	return vs.mu.Unlock
}

// A primary calls the Leave method before a switchover. It suspends most automatic voter changes until the
// returned function is called. Such a change could make the successor a non-voter. For example, two voters are
// normally reduced to one, because two tolerate no failure.
func (vs *Voters) Leave() (stay func()) {
	vs.leaving.Add(1)
	return sync.OnceFunc(func() { vs.leaving.Add(-1) })
}

// Leaving reports whether this node is handing the primary role to another node.
func (vs *Voters) Leaving() bool { return vs.leaving.Load() > 0 }

// Change runs a callback that changes the Raft membership. Only one change runs at a time. Afterwards, lease
// renewals go to the new set of members. Change returns [member.ErrNoPrimary] if the term has ended or the
// lease has expired.
//
// The callback's context is canceled when the term ends. The callback also receives the log index of the
// current Raft configuration, and must pass it on to Raft. Raft then rejects the change if the configuration
// has changed in the meantime. The index is 0 if unknown, which disables that check.
func (vs *Voters) Change(ctx context.Context, do func(ctx context.Context, since uint64) error) error {
	vs.mu.Lock()
	defer vs.mu.Unlock()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(vs.termCtx, cancel)()
	if vs.termCtx.Err() != nil || vs.keeper.Until() <= clock.Now() {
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

// Remove removes a member from the Raft configuration and the replicated state, on behalf of an operator. An
// ephemeral replica then cannot join again.
func (vs *Voters) Remove(ctx context.Context, id string) error {
	return vs.remove(ctx, state.RemoveNode{ID: id})
}

// Dismiss is like [Voters.Remove], but an ephemeral replica may join again. It succeeds if the node is not a
// member.
func (vs *Voters) Dismiss(ctx context.Context, id string) error {
	if err := vs.remove(ctx, state.RemoveNode{ID: id, MayReturn: true}); !errors.Is(err, member.ErrUnknownNode) {
		return err
	}
	return nil
}

func (vs *Voters) remove(ctx context.Context, c state.RemoveNode) error {
	if vs.member.State().Nodes[c.ID].Ephemeral && !vs.member.IsVoter(c.ID) {
		return vs.removeEphemeral(ctx, c)
	}
	id := c.ID
	err := vs.Change(ctx, func(ctx context.Context, since uint64) error {
		members := vs.member.Raft.Configuration()
		if !slices.ContainsFunc(members, func(m consensus.Member) bool { return m.ID == id }) {
			return nil
		}
		if !vs.member.IsVoter(id) { // the quorums stay the same, so no voter has to catch up
			return vs.member.Raft.Remove(ctx, id, since)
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
	if _, err := vs.member.Apply(ctx, state.Command{RemoveNode: &c}); err != nil {
		return fmt.Errorf("remove node %s: %w", vs.member.NameOf(id), err)
	}
	return nil
}

// removeEphemeral removes an ephemeral replica from the replicated state first, so that an interruption cannot
// lose the decision whether it may return. [Voters.RemoveOrphans] completes an interrupted removal.
func (vs *Voters) removeEphemeral(ctx context.Context, c state.RemoveNode) error {
	name := vs.member.NameOf(c.ID)
	err := vs.Change(ctx, func(ctx context.Context, since uint64) error {
		if _, err := vs.member.Apply(ctx, state.Command{RemoveNode: &c}); err != nil {
			return err
		}
		return vs.member.Raft.Remove(ctx, c.ID, since)
	})
	if err != nil {
		return fmt.Errorf("remove node %s: %w", name, err)
	}
	return nil
}

// RemoveOrphans removes from the Raft configuration the non-voters that the replicated state does not list.
func (vs *Voters) RemoveOrphans(ctx context.Context) error {
	orphan := func(m consensus.Member) bool {
		_, listed := vs.member.State().Nodes[m.ID]
		return !listed && !m.Voter && !archivevoter.Is(m.ID)
	}
	for _, m := range vs.member.Raft.Configuration() {
		if !orphan(m) {
			continue
		}
		err := vs.Change(ctx, func(ctx context.Context, since uint64) error {
			if !orphan(m) || !slices.Contains(vs.member.Raft.Configuration(), m) { // another change has intervened
				return nil
			}
			return vs.member.Raft.Remove(ctx, m.ID, since)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// FinishRemovals removes from the replicated state the members that are not in the Raft configuration. Such
// members remain if an earlier primary was interrupted while removing or admitting them. They receive no Raft
// traffic, and learn of their removal when they next contact the cluster.
//
// A new primary must call FinishRemovals before it admits any node.
func (vs *Voters) FinishRemovals(ctx context.Context) {
	if !vs.member.IsVoter(vs.member.Self()) {
		// This node is primary, and therefore a voter. If Raft does not list it as one, reading the Raft
		// configuration has failed. Stop, because every member would appear to be missing and would be removed.
		return
	}
	members := vs.member.Raft.Configuration()
	for id, n := range vs.member.State().Nodes {
		if slices.ContainsFunc(members, func(m consensus.Member) bool { return m.ID == id }) {
			continue
		}
		// For an ephemeral replica, it is the admission that was interrupted.
		if _, err := vs.member.Apply(ctx, state.Command{RemoveNode: &state.RemoveNode{ID: id, MayReturn: true}}); err != nil {
			vs.logger.Warn("finish the removal of a node", "node", n.Name, "error", err)
			continue
		}
		vs.logger.Info("node was removed, completing a removal that an earlier primary started", "node", n.Name, "id", id)
	}
}

// The MajorityOf method checks that every majority of the given voters includes a node with all acknowledged
// commits. The cluster can then switch to those voters without losing data. If the check fails, the error wraps
// [member.ErrNotCaughtUp].
func (vs *Voters) MajorityOf(voters []string) error {
	// Ignore the tie-breaking voter that two-host clusters keep in the archive. That voter cannot form a quorum
	// without a host. So if the hosts have all acknowledged commits, every quorum has them too.
	voters = slices.DeleteFunc(slices.Clone(voters), archivevoter.Is)
	have, keepers := 0, vs.member.State().Keepers(voters)
	var behind []string
	for _, v := range keepers {
		if vs.copies.CaughtUp(v) {
			have++
		} else {
			behind = append(behind, vs.member.NameOf(v))
		}
	}
	if have < state.Caught(len(voters), len(voters)-len(keepers)) {
		return tooFewCaughtUp{have: have, voters: len(voters), behind: behind}
	}
	return nil
}

// tooFewCaughtUp is the error of [Voters.MajorityOf].
type tooFewCaughtUp struct {
	have, voters int
	behind       []string // names of the voters that are down or lack commits
}

func (e tooFewCaughtUp) Unwrap() error { return member.ErrNotCaughtUp }

func (e tooFewCaughtUp) Error() string {
	text := fmt.Sprintf("only %d of the %d resulting voters would have all commits", e.have, e.voters)
	if len(e.behind) == 0 {
		return text + "; add a host first"
	}
	return fmt.Sprintf("%s; wait until %s is running and has caught up, or run lsnode remove if it is permanently lost",
		text, strings.Join(e.behind, " or "))
}

// AwaitCaughtUp calls the check function repeatedly until it succeeds. It retries two kinds of error, and
// returns any other immediately:
//   - [member.ErrNotCaughtUp], for up to one lease duration plus three seconds, because under load every node
//     is slightly behind most of the time.
//   - [member.ErrUnreachable], for up to one lease duration, because a node that has just come back may still
//     appear unreachable.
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
		case <-vs.termCtx.Done():
			return member.ErrNoPrimary
		case <-ctx.Done():
			return err
		}
	}
}

// Run periodically adds caught-up members as voters and demotes surplus voters, until ctx is done.
func (vs *Voters) Run(ctx context.Context) {
	// Poll, because replication progress changes constantly and is not signaled.
	for {
		interval, changed := time.Second, vs.member.Changed() // A node that is alone has nobody to add.
		if len(vs.member.State().Nodes) > 1 {
			interval, changed = max(2*vs.currentTiming().Renewal, 100*time.Millisecond), nil
		}
		select {
		case <-coalesce.After(interval):
		case <-changed:
			continue
		case <-ctx.Done():
			return
		}
		if vs.mu.TryLock() { // otherwise the change in progress refreshes the list
			if !slices.Equal(vs.renewing, vs.grantors()) { // a member has restarted with or without --nonvoter
				vs.refresh()
			}
			vs.mu.Unlock()
		}
		if err := vs.adjust(ctx); err != nil && ctx.Err() == nil {
			vs.logger.Warn("change voters", "error", err)
		}
	}
}

// adjust adds ready members as voters, or demotes a voter that should not vote. It avoids having exactly two
// voters, because the failure of either would stop the cluster. A cluster therefore grows from one voter to
// three, and shrinks from three to one.
func (vs *Voters) adjust(ctx context.Context) error {
	members := vs.member.Raft.Configuration()
	ready, release := vs.collectReady(ctx, members)
	defer release()
	ready, surplus := vs.planWitnessVote(members, ready)
	voters := member.VotersBut(members, "")
	for _, v := range voters {
		if n, ok := vs.member.State().Nodes[v]; ok && n.Nonvoter && v != vs.member.Self() {
			return vs.archive.demoteReplica(ctx, v)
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
	case vs.Leaving():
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
	if len(ready) > 0 && vs.member.ArchiveVoter() != "" {
		// A new voter cannot request the archive's vote, so do not leave its removal to the next round.
		if _, err := vs.archive.Adjust(ctx, vs.member.Raft.Configuration(), nil); err != nil {
			return err
		}
	}
	if surplus != "" {
		return vs.demote(ctx, surplus, "a witness votes only with an even number of voters with databases")
	}
	return nil
}

// collectReady returns the members that can become voters now, because they have every acknowledged commit.
//
// Under continuous writes, a member may always be slightly behind. To let it catch up, collectReady briefly
// stops acknowledging commits that the member lacks. Calling the returned function ends that pause. Pauses
// delay clients, so there is at most one per catchUpInterval.
func (vs *Voters) collectReady(ctx context.Context, members []consensus.Member) (ready []consensus.Member, release func()) {
	ready, lagging := vs.ready(members)
	if len(lagging) == 0 || time.Since(vs.lastCatchUp) < catchUpInterval {
		return ready, func() {}
	}
	vs.lastCatchUp = time.Now()
	release = vs.Expect(lagging)
	ctx, cancel := context.WithTimeout(ctx, min(max(catchUpTimeout, vs.currentTiming().Lease/4), ExpectAtMost))
	defer cancel()
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	for len(lagging) > 0 {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ready, release
		}
		ready, lagging = vs.ready(members)
	}
	return ready, release
}

// The Expect method makes commit acknowledgements wait for the given nodes, in addition to a quorum. The given
// nodes can then catch up with every acknowledged commit, even under continuous writes. A membership change
// requires that.
//
// The wait ends when the returned function is called, or after [ExpectAtMost], so that a dead node cannot block
// clients for long.
func (vs *Voters) Expect(nodes []string) (release func()) {
	end := vs.copies.Expect(nodes)
	timer := time.AfterFunc(ExpectAtMost, end)
	return func() {
		timer.Stop()
		end()
	}
}

const (
	// catchUpTimeout is how long the primary waits for lagging non-voters to catch up, so that they can become
	// voters. The wait must cover a round trip, so it grows with the lease. catchUpInterval is the minimum time between such waits.
	catchUpTimeout  = 250 * time.Millisecond
	catchUpInterval = 2 * time.Second
	// Before a membership change, [Voters.Expect] delays commit acknowledgements so that lagging nodes can
	// catch up. ExpectAtMost limits that delay, so that a dead node cannot block clients for long.
	ExpectAtMost = time.Second
)

// The ready method finds the members that could become voters. It returns those that have caught up, and
// separately the IDs of those that lag. It skips witnesses, configured read replicas and unreachable nodes.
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

// AddVoter makes a member a voter. The member must have recently granted the primary a lease, and must have
// every acknowledged commit.
//
// A witness stores no commits, so it is exempt from the second condition. It can be added if every resulting
// quorum includes a voter with all acknowledged commits.
func (vs *Voters) AddVoter(ctx context.Context, m consensus.Member) error {
	ctx, cancel := context.WithTimeout(ctx, vs.member.Patience())
	defer cancel()
	err := vs.Change(ctx, func(ctx context.Context, since uint64) error {
		// Check that the member has not been removed in the meantime. Otherwise Raft would add it back as a
		// voter that never responds.
		if !slices.ContainsFunc(vs.member.Raft.Configuration(), func(now consensus.Member) bool { return now.ID == m.ID }) {
			return member.ErrUnknownNode
		}
		defer vs.Expect([]string{m.ID})()
		if err := vs.awaitEligible(ctx, m.ID); err != nil {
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
		if vs.Leaving() && !vs.member.State().Nodes[id].Nonvoter {
			return errors.New("a switchover has started") // the node may be its target
		}
		remaining := member.VotersBut(vs.member.Raft.Configuration(), id)
		if err := vs.archive.Await(ctx, remaining); err != nil {
			return err
		}
		if err := vs.MajorityOf(remaining); err != nil {
			return err
		}
		return vs.member.Raft.Demote(ctx, id, since)
	})
	if err != nil {
		return fmt.Errorf("make %s a non-voter: %w", vs.member.NameOf(id), err)
	}
	vs.logger.Info("node is no longer a voter", "node", vs.member.NameOf(id), "reason", reason)
	return nil
}

// refresh updates the list of nodes that the primary asks to renew its lease, from the newest Raft
// configuration.
func (vs *Voters) refresh() {
	vs.renewing = vs.grantors()
	vs.keeper.SetMembers(vs.Counting, vs.renewing)
}

// grantors returns the nodes that vote or may come to vote. The archive can also be a Raft voter, but
// [ArchiveSession] handles its renewals.
func (vs *Voters) grantors() (all []string) {
	nodes := vs.member.State().Nodes
	for _, m := range vs.member.Raft.Configuration() {
		if !archivevoter.Is(m.ID) && (m.Voter || !nodes[m.ID].Nonvoter) {
			all = append(all, m.ID)
		}
	}
	return all
}

// The Counting method returns the voters that count toward lease and commit quorums. The list reflects Raft
// configuration changes that are not committed yet.
//
// The ok result is false once a newer Raft term has started. The caller must then trust no quorum. Another node
// may have become primary, changed the voters and continued without this node's latest commits.
func (vs *Voters) Counting() (ids []string, ok bool) {
	// Read the voters first and the Raft term second, so that a voter list from a newer leader is never
	// trusted. Such a leader raises this node's term before it changes the voters, so the term check then
	// fails.
	ids = vs.member.Raft.Voters()
	return ids, vs.member.Raft.Status().Term == vs.term
}
