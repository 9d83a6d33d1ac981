package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster/state"
)

// The split type models a cluster that "lsnode recover" has divided in two. One side is the host that ran the
// command. The other is the remaining hosts, which can still form a quorum.
//
// The model runs the real code for the cluster state and for archive ownership, but reduces an election to one
// event.
type split struct {
	ctx    context.Context
	rules  recoveryRules
	rand   *rand.Rand
	now    time.Time
	store  *store.Memory
	counts *recoveryCounts

	// "lsnode recover" splits a cluster in two: "recovered" has the host that ran the command, and "old" has
	// the other hosts. A field becomes nil when its cluster merges into the other.
	//
	// If an old host later runs the command too, its new cluster replaces "recovered", and "old" becomes nil.
	old, recovered *side
	// mistake is true if this simulation runs "lsnode recover" unnecessarily, while the original cluster still
	// has a working primary.
	mistake bool
	// linked is true if the network connects the host that ran "lsnode recover" with the rest of the original
	// cluster.
	linked    bool
	archiveUp bool
	// newest is the cluster whose data a restore would use: of the two clusters, the one that has archived the
	// higher epoch.
	newest      *side
	newestEpoch uint64

	violation string
	trace     []string
}

// side is one of the two clusters that exist after "lsnode recover": the recovered host, or the old hosts that
// the recovery removed.
type side struct {
	name    string
	host    string // the host that becomes primary
	state   *state.State
	up      bool
	primary bool
	heard   time.Time // time of the last contact with this cluster's primary; zero after a restart
	// This field describes a run of "lsnode recover" that excluded this cluster's hosts, as last read from the
	// archive. Such a run can keep them from electing a primary. The field is zero if they know of no such run.
	missed state.Recovery
	// If this field is true, the hosts run an older release of lsnode. They may elect a primary without
	// checking whether "lsnode recover" has removed them from the cluster.
	released bool
	// After "lsnode recover", the old and the recovered cluster compete for write access to the archive.
	// epochOnly makes this cluster run an older lsnode version, which takes that access whenever its epoch is
	// higher. It does so even if the recovery removed its hosts.
	epochOnly bool
}

func newSplit(ctx context.Context, seed uint64, r recoveryRules, counts *recoveryCounts) *split {
	s := &split{ctx: ctx, rules: r, rand: rand.New(rand.NewPCG(seed, 5)), store: store.NewMemory(nil), counts: counts,
		now: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC), archiveUp: true}
	s.old = &side{name: "old", state: state.New(), up: true}
	var hosts []string
	for range 3 + 2*s.rand.IntN(2) {
		s.old.host = fmt.Sprintf("n%08x", s.rand.Uint32())
		hosts = append(hosts, s.old.host)
		s.admit(s.old, s.old.host)
	}
	s.promote(s.old, 0)
	s.archive(s.old)
	s.advanceTime()
	if s.mistake = s.rand.IntN(3) == 0; !s.mistake {
		s.crash(s.old)
		s.advanceTime()
	}
	s.recovered = s.recover("recovered", s.old, hosts[0], 0)
	// Sometimes simulate an older lsnode version, whose hosts hold elections without checking whether "lsnode
	// recover" has removed them. In half of those runs, the hosts also skip that check before writing to the
	// archive. The other half models an upgrade after the election.
	s.old.released = s.rand.IntN(3) == 0
	s.old.epochOnly = s.old.released && s.rand.IntN(2) == 0
	s.recovered.released = s.old.released && s.rand.IntN(2) == 0
	return s
}

// run executes random steps, heals the cluster, and returns the first invariant violation, or "".
func (s *split) run() string {
	for i := 0; i < 25 && s.old != nil && s.recovered != nil && s.violation == ""; i++ {
		s.advanceTime()
		x := []*side{s.old, s.recovered}[s.rand.IntN(2)]
		switch s.rand.IntN(12) {
		case 0, 1, 2:
			s.elect(x)
		case 3, 4, 5, 6:
			s.archive(x)
		case 7:
			s.crash(x)
		case 8:
			s.linked = !s.linked
		case 9:
			s.archiveUp = !s.archiveUp
		case 10:
			s.tellDropped()
		case 11:
			s.recoverAgain()
		}
	}
	s.heal()
	return s.violation
}

// heal upgrades and reconnects all hosts, and then checks that the one remaining cluster has a primary and
// owns the archive.
func (s *split) heal() {
	s.advanceTime()
	s.linked, s.archiveUp = true, true
	if s.old != nil && s.recovered != nil {
		s.promote(s.recovered, 0)
		s.tellDropped()
	}
	left := s.old
	if left == nil {
		left = s.recovered
	}
	left.released, left.epochOnly = false, false
	if !left.primary {
		s.elect(left)
	}
	for range 3 {
		s.archive(left)
	}
	if !left.primary || s.newest != left || s.newestEpoch != left.state.Primary.Epoch {
		s.violate("the %s side remains in epoch %d, and a restore uses epoch %d of the %s side", left.name,
			left.state.Primary.Epoch, s.newestEpoch, s.newest.name)
	}
}

// The elect method simulates an election in cluster x, as after a restart or failover. If x's hosts discover
// that "lsnode recover" has rebuilt the cluster without them, they elect no primary.
func (s *split) elect(x *side) {
	x.up, x.primary = true, false
	var floor uint64
	if r := s.recovered; x == s.old && r != nil {
		reachable := s.linked && r.up
		switch {
		case x.released && r.released, s.rules.noPeerCheck:
			if reachable {
				floor = r.state.Epoch
			}
		// These hosts run an older version, which cannot detect that "lsnode recover" has rebuilt the cluster
		// without them. The model does not simulate their election in detail. It simply assumes that the
		// election fails while the host that ran the command is reachable.
		case x.released && reachable && !s.mistake:
			return
		case !x.released && reachable && s.droppedBy(x, r.state.LastRecovery()):
			s.counts.dropped++
			s.merge(x, r)
			return
		}
		if !x.released && s.waitsForArchived(x) {
			s.counts.waited++
			return
		}
		if !s.mistake && !x.released {
			s.counts.unaware++
			if reachable || s.archiveUp && s.owner().Recovered > 0 {
				s.violate("the old hosts elect a primary although they can learn of the recovery")
			}
		}
	}
	s.promote(x, floor)
}

// waitsForArchived reports whether cluster x must refrain from electing a primary, because "lsnode recover" has
// rebuilt the cluster without x's hosts. The hosts learn of this from the archive's ownership record.
//
// If the archive is down, the function uses the result of x's last successful read.
func (s *split) waitsForArchived(x *side) bool {
	if s.rules.noArchiveCheck {
		return false
	}
	if s.archiveUp {
		x.missed = state.Recovery{}
		if o := s.owner(); o.Supersedes(s.recoveryOf(x), x.state.Epoch) {
			x.missed = state.Recovery{Epoch: o.Recovered, At: o.RecoveredAt}
		}
	}
	waits := s.droppedBy(x, x.missed)
	if waits && s.mistake {
		s.violate("the old hosts had a primary all the time, and wait for the recovered host")
	}
	return waits
}

func (s *split) droppedBy(x *side, r state.Recovery) bool {
	if s.rules.ignoreLived {
		return r.Epoch > x.state.Recovered
	}
	return x.state.DroppedBy(r, x.heard, s.now)
}

// "lsnode recover" splits a cluster into a new one-host cluster and the old remainder. tellDropped simulates
// the new cluster contacting the old one. Normally the old cluster then merges into the new one.
//
// If the old cluster never stopped working, the recovery was a mistake, and the merge goes the other way.
func (s *split) tellDropped() {
	switch old, r := s.old, s.recovered; {
	case !s.linked || !r.primary:
	case s.droppedBy(old, r.state.LastRecovery()):
		s.merge(old, r)
	default:
		s.counts.yielded++
		s.merge(r, old)
	}
}

// "lsnode recover" splits a cluster in two. The merge method reunites the parts by moving the source cluster's
// hosts into the destination cluster. A host's epoch must never decrease, so the destination first raises its
// epoch if necessary.
func (s *split) merge(from, to *side) {
	s.tracef("the %s side joins the %s side", from.name, to.name)
	if from == s.old && s.mistake {
		s.violate("the old hosts had a primary all the time, and are dropped")
	}
	if !to.primary || from.state.Epoch > to.state.Primary.Epoch {
		s.promote(to, from.state.Epoch)
	}
	for _, n := range from.state.Members() {
		if n.ID != to.host {
			if _, known := to.state.Nodes[n.ID]; known {
				s.apply(to, state.Command{RemoveNode: &state.RemoveNode{ID: n.ID}})
			}
			s.admit(to, n.ID)
		}
	}
	if from == s.old {
		s.old = nil
	} else {
		s.recovered = nil
	}
}

// recoverAgain simulates a second run of "lsnode recover", after the host of the first run is permanently lost.
// The second run happens on a host of the original cluster.
//
// The method does nothing until the original cluster has learned of the first run from the archive.
func (s *split) recoverAgain() {
	if s.old.missed.Epoch == 0 {
		return
	}
	s.counts.again++
	floor := s.old.missed.Epoch
	if s.rules.forgetMissed {
		floor = 0
	}
	s.old, s.recovered = nil, s.recover("second", s.old, s.old.host, floor)
}

func (s *split) recover(name string, from *side, host string, floor uint64) *side {
	next, err := from.state.Recover(host, floor)
	if err != nil {
		panic(err)
	}
	next.RecoveredAt = s.now
	s.tracef("the %s side starts above epoch %d; by mistake: %v", name, next.Epoch, s.mistake)
	return &side{name: name, host: host, state: next}
}

// archive lets the primary of cluster x write to the archive, if the ownership file cluster.json allows it.
func (s *split) archive(x *side) {
	if !x.primary || !s.archiveUp {
		return
	}
	var members []owner.Member
	for _, n := range x.state.Members() {
		members = append(members, owner.Member{Name: n.Name, Address: n.Address})
	}
	before, epoch := s.owner(), x.state.Primary.Epoch
	err := owner.ClaimForEpoch(s.ctx, s.store, clusterID, x.state.Began(), epoch, members,
		owner.Expect{Recovery: s.recoveryOf(x)}, []byte("key"))
	s.tracef("the %s side archives in epoch %d: %v", x.name, epoch, err)
	if s.owner().Refused > before.Refused {
		s.counts.refused++
		if !s.mistake && !x.epochOnly && s.recovered != nil {
			s.violate("the old hosts were down during the recovery, and take the archive from it")
		}
	}
	if beyond := new(owner.BeyondError); errors.As(err, &beyond) {
		s.promote(x, beyond.Epoch)
	} else if err == nil && epoch >= s.newestEpoch {
		s.newest, s.newestEpoch = x, epoch
	}
}

// After "lsnode recover", the old and the recovered cluster compete for write access to the archive. recoveryOf
// returns the facts about cluster x that decide this contest: its last recovery, whether it kept working, and
// which hosts have joined it.
func (s *split) recoveryOf(x *side) owner.Recovery {
	return owner.Recovery{
		Epoch: x.state.Recovered, At: x.state.RecoveredAt,
		Lived: func(at time.Time) bool { return x.state.LivedThrough(at, x.heard) },
		Joined: func(names []string, since time.Time) bool {
			// A zero time means that the archive has denied this cluster write access, because a rival cluster
			// owns the archive. The names slice lists the rival's hosts. The denial ends once they have all
			// joined this cluster.
			if since.IsZero() {
				return !s.rules.refusalStays && x.state.HasJoined(names, since)
			}
			return s.rules.epochDecides || x.epochOnly || x.state.HasJoined(names, since)
		},
	}
}

func (s *split) owner() owner.Owner {
	o, err := owner.Read(s.ctx, s.store)
	if err != nil && !errors.Is(err, owner.ErrNone) {
		panic(err)
	}
	return o
}

func (s *split) promote(x *side, floor uint64) {
	s.apply(x, state.Command{Candidacy: &state.Candidacy{Node: x.host, Floor: floor}})
	s.apply(x, state.Command{Promote: &state.Promote{Epoch: x.state.Epoch, Node: x.host, At: s.now,
		Record: &state.Failover{Stopped: x.heard}}})
	x.up, x.primary, x.heard = true, true, s.now
	s.tracef("the %s side has a primary in epoch %d", x.name, x.state.Epoch)
}

// The crash method stops all hosts of cluster x. The s.mistake flag means that "lsnode recover" was unnecessary
// because the original cluster still works. Crashing the original cluster therefore clears that flag.
func (s *split) crash(x *side) {
	s.tracef("the %s side stops", x.name)
	x.up, x.primary, x.heard = false, false, time.Time{}
	s.mistake = s.mistake && x != s.old
}

// advanceTime advances the time by more than the tolerated clock skew.
func (s *split) advanceTime() {
	s.now = s.now.Add(2*state.ClocksDiffer + time.Duration(s.rand.IntN(30))*time.Second)
	for _, x := range []*side{s.old, s.recovered} {
		if x != nil && x.primary {
			x.heard = s.now
		}
	}
}

func (s *split) admit(x *side, host string) {
	s.apply(x, state.Command{PutNode: &state.Node{ID: host, Name: host, Address: "sim:1", Joined: s.now}})
}

func (s *split) apply(x *side, c state.Command) {
	l := life{state: x.state}
	l.apply(c)
	x.state = l.state
}

func (s *split) tracef(format string, args ...any) {
	s.trace = append(s.trace, fmt.Sprintf(format, args...))
}

func (s *split) violate(format string, args ...any) {
	if s.violation == "" {
		s.violation = fmt.Sprintf(format, args...)
	}
}
