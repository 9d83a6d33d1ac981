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

// split models a cluster that "lsnode recover" has split in two. One side is the recovered host. The other is
// the old hosts, which are still a quorum of the old configuration. An election is modeled as one event.
// Production code handles the replicated state and the archive's ownership file, cluster.json.
type split struct {
	ctx    context.Context
	rules  recoveryRules
	rand   *rand.Rand
	now    time.Time
	store  *store.Memory
	counts *recoveryCounts

	// old and recovered are the two clusters that exist after "lsnode recover": the removed hosts, and the host
	// that ran the command. When the clusters merge, the field of the absorbed cluster becomes nil. After a
	// second recovery, only the newly recovered cluster remains.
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
	// missed is set if this cluster has read in the archive that "lsnode recover" was run on another host. It
	// identifies that recovery.
	missed state.Recovery
	// released means that this cluster runs an older release of lsnode. Before it elects a primary, that
	// release does not check whether "lsnode recover" has run on another host.
	released bool
	// epochOnly simulates how older releases decide which cluster may write to the archive: the higher epoch
	// wins. This cluster can then displace a host that ran "lsnode recover".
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
	// Sometimes simulate an older lsnode release, which lacks the checks for "lsnode recover" in elections and
	// archive writes. The check in archive writes is chosen separately, because the hosts might be upgraded
	// between an election and the next write.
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

// elect tries to elect a primary in cluster x, as after a restart or failover. The hosts first check whether
// "lsnode recover" on another host has replaced their cluster. If so, they join that host or wait for it, and
// elect no primary.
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
		// These hosts run an older release, which cannot handle the news that "lsnode recover" has removed
		// them. Their election stalls until the recovered host contacts them and makes them rejoin.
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

// waitsForArchived reports whether cluster x must wait instead of electing a primary. The cluster must wait if
// the archive shows that "lsnode recover" on another host has replaced it. If the archive is down, the result
// is based on the cluster's last read of the archive.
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

// tellDropped models joining.TellDropped. After "lsnode recover", the recovered host contacts the hosts that
// were removed, and they join its cluster. But if those hosts have had a primary ever since the recovery, the
// recovered host joins them instead.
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

// merge moves the hosts of the first cluster into the second. If the first cluster has reached a higher epoch,
// the second starts an even higher one beforehand.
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

// recoverAgain simulates running "lsnode recover" twice. The host that ran it first is now permanently lost, so
// the operator runs it on another of the original hosts. The simulation does this only after those hosts have
// learned of the first run from the archive.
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

// recoveryOf returns the facts about cluster x that decide whether it may write to the archive after "lsnode
// recover". They include its own last recovery, whether it has run without interruption, and which hosts have
// joined it.
func (s *split) recoveryOf(x *side) owner.Recovery {
	return owner.Recovery{
		Epoch: x.state.Recovered, At: x.state.RecoveredAt,
		Lived: func(at time.Time) bool { return x.state.LivedThrough(at, x.heard) },
		Joined: func(names []string, since time.Time) bool {
			// A zero time means that this cluster is banned from the archive, because other hosts were still
			// writing there. The ban ends once all those hosts have joined this cluster.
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

// crash stops all hosts of cluster x. If x is the original cluster, the simulation from then on treats "lsnode
// recover" as justified. After a crash, that cluster can no longer prove that it was healthy all along.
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
