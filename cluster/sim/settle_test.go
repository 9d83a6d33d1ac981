package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/feature"
	"github.com/lsnode/lsnode/cluster/internal/pacing"
	"github.com/lsnode/lsnode/cluster/lease"
	"github.com/lsnode/lsnode/cluster/majority"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/sim/simtest"
	"github.com/lsnode/lsnode/cluster/state"
)

// settleRules selects availability rules to disable. Each true field injects one bug.
type settleRules struct {
	liveSupport   bool // the first change of level needs a response from every member
	ignoreOld     bool // a member that is known to be too old does not block a change of level
	fixedTimers   bool // a node never lengthens its own Raft timers
	noTimeouts    bool // a node lengthens its Raft timers for long round trips, but not for failed elections
	fastestQuorum bool // only the round trip to the fastest quorum counts
	votersOnly    bool // hosts that are about to vote are not measured
	countReplicas bool // read replicas are measured
	keepEpoch     bool // after a failed leadership transfer, a candidate continues in the epoch that it has fenced
}

// settleHost is a member in [settleWorld].
type settleHost struct {
	state.Node
	up, votes bool
	voter     *lease.Voter
	features  feature.Table
	elections pacing.Elections
	own       lease.Level // the minimum level of this host's Raft timers
	busy      bool        // an election of this host is in progress
}

// settleWorld simulates whether a cluster settles on one primary when its hosts are far apart and one of them
// dies. Raft is reduced to its timers: an election and a leader each need a quorum to respond within the timeout.
// The leases, the choice of levels and the feature table are the production code.
type settleWorld struct {
	*world
	without   settleRules
	hosts     []*settleHost
	roundTrip [8][8]time.Duration
	ballot    time.Duration // how long a voter needs to store its vote
	old       bool          // the read replica runs a binary without timing levels

	level    lease.Level
	changed  bool // the level has been changed at least once
	leader   int  // -1 if there is none
	term     uint64
	epoch    uint64
	holder   *lease.Holder // the lease of the leader's current candidacy or term
	primary  uint64        // the newest epoch that obtained a lease
	handOver int           // a voter that dies while the next candidate transfers leadership to it, or -1
	writing  time.Duration // since when the primary has been writable; zero if it is not
}

const (
	settleFault  = 20 * time.Second
	settleLength = 70 * time.Second
)

func newSettleWorld(seed uint64, voters int, without settleRules) *settleWorld {
	w := &settleWorld{world: &world{rand: rand.New(rand.NewPCG(seed, 5))}, without: without, handOver: -1, term: 1}
	for i := range voters + 1 { // host 0 has bootstrapped the cluster, and the last host is a read replica
		h := &settleHost{Node: state.Node{ID: id(i), Nonvoter: i == voters}, up: true, votes: i == 0,
			voter: lease.NewVoter(timing, 0, -time.Hour), features: feature.Table{}}
		h.voter.Recorded(lease.LevelWAN.Timing().Lease)
		w.hosts = append(w.hosts, h)
	}
	w.scatter(w.chance(0.5))
	return w
}

// scatter chooses the round trips. The read replica is always far away.
func (w *settleWorld) scatter(far bool) {
	for i := range w.hosts {
		for j := range i {
			d := w.between(0, 3*ms)
			if far || w.hosts[i].Nonvoter {
				d += []time.Duration{0, 300 * ms, 500 * ms, 600 * ms}[w.rand.IntN(4)]
			}
			w.roundTrip[i][j], w.roundTrip[j][i] = d, d
		}
	}
}

func (w *settleWorld) voterIDs() (ids []string) {
	for _, h := range w.hosts {
		if h.votes {
			ids = append(ids, h.ID)
		}
	}
	return ids
}

// quorumTrip returns how long a quorum takes to respond to host i.
func (w *settleWorld) quorumTrip(i int) time.Duration {
	var trips []time.Duration
	for j, h := range w.hosts {
		if h.votes && h.up {
			trips = append(trips, w.roundTrip[i][j])
		}
	}
	slices.Sort(trips)
	return trips[majority.Of(len(w.voterIDs())).Size()-1]
}

// needed returns the level that host i's round trips call for.
func (w *settleWorld) needed(i int, without settleRules) (level lease.Level) {
	if without.fastestQuorum && w.hosts[i].votes {
		return pacing.ForRoundTrip(w.quorumTrip(i))
	}
	counts := func(h *settleHost) bool {
		return h.up && (pacing.Counts(h.Node, h.votes) || without.countReplicas) && (h.votes || !without.votersOnly && !without.fastestQuorum)
	}
	for j, h := range w.hosts {
		if counts(w.hosts[i]) && counts(h) {
			level = max(level, pacing.ForRoundTrip(w.roundTrip[i][j]))
		}
	}
	return level
}

func (w *settleWorld) timeout(i int) time.Duration {
	return member.TimingAuto().At(max(w.level, w.hosts[i].own)).Raft
}

// tick runs the periodic work of host i.
func (w *settleWorld) tick(i int) {
	h := w.hosts[i]
	if !h.up {
		return
	}
	w.after(w.between(100*ms, 200*ms), func() { w.tick(i) })
	sample := pacing.Sample{Primary: w.primary, Reachable: h.votes, Level: max(w.level, h.own), Timeout: w.timeout(i)}
	if w.leader >= 0 {
		sample.Term = w.term
	}
	timeouts := h.elections.Observe(w.now, sample)
	if w.without.noTimeouts {
		timeouts = lease.LevelLAN
	}
	if !w.without.fixedTimers {
		h.own = max(timeouts, w.needed(i, w.without))
	}
	switch {
	case w.leader == i && w.quorumTrip(i) > w.timeout(i):
		w.depose()
	case w.leader == i:
		w.adapt(timeouts)
	case w.leader < 0 && h.votes && !h.busy:
		w.elect(i)
	}
}

func (w *settleWorld) depose() { w.leader, w.holder, w.writing = -1, nil, 0 }

// elect lets host i's timer expire, and runs a pre-vote and a vote. Each must finish within the election timeout.
func (w *settleWorld) elect(i int) {
	h, limit := w.hosts[i], w.between(w.timeout(i), 2*w.timeout(i))
	h.busy = true
	w.after(limit+2*w.quorumTrip(i)+w.ballot, func() {
		if h.busy = false; h.up && w.leader < 0 && w.quorumTrip(i)+w.ballot < limit {
			w.leader, w.term = i, w.term+1
			w.campaign()
		}
	})
}

// adapt makes the leader exchange feature tables with the live members, and raise the level if they need that.
func (w *settleWorld) adapt(wanted lease.Level) {
	table, term, supported := w.hosts[w.leader].features, w.term, true
	for i, h := range w.hosts {
		if h.up {
			table.Merge(h.features)
			h.features.Merge(table)
			wanted = max(wanted, w.needed(i, w.without))
		}
		if table[h.ID].Level < feature.Timing && !w.without.ignoreOld || !h.up && w.without.liveSupport {
			supported = false
		}
	}
	if wanted > w.level && (supported || w.changed) {
		w.after(2*w.quorumTrip(w.leader), func() {
			if w.term == term && w.leader >= 0 {
				w.level, w.changed = max(w.level, wanted), true
			}
		})
	}
}

// campaign starts the leader's candidacy in a new epoch. The longest lease has to expire first.
func (w *settleWorld) campaign() {
	w.epoch++
	epoch, term, self := w.epoch, w.term, w.leader
	w.holder, w.writing = nil, 0
	w.after(w.level.Timing().Lease+2*w.quorumTrip(self), func() {
		if w.term != term || w.leader != self {
			return
		}
		if target := w.handOver; target >= 0 && target != self {
			for _, h := range w.hosts {
				h.voter.Fenced(epoch)
			}
			w.hosts[target].up, w.handOver = false, -1
			if !w.without.keepEpoch {
				w.campaign()
				return
			}
		}
		holder := lease.NewHolder(epoch, id(self), timing)
		w.holder = holder
		for j, h := range w.hosts {
			if !h.Nonvoter {
				w.renew(holder, self, j)
			}
		}
		w.watch(holder, w.now+4*w.level.Timing().Lease+10*time.Second)
	})
}

// renew repeats the primary's renewals with host j. A host becomes a voter once it holds an unexpired grant.
func (w *settleWorld) renew(holder *lease.Holder, self, j int) {
	h, sent, t := w.hosts[j], w.now, w.level.Timing()
	w.after(w.roundTrip[self][j], func() {
		if w.holder != holder || !h.up {
			return
		}
		if h.voter.Renew(w.now, holder.Epoch(), t.Lease) {
			holder.Granted(h.ID, sent, t)
			h.votes = h.votes || w.writing > 0 && holder.Fresh(h.ID, w.now)
		}
		w.after(t.Renewal, func() { w.renew(holder, self, j) })
	})
}

// watch opens the databases when the lease becomes valid. It starts a new candidacy if the lease is lost, or was
// not obtained by the deadline.
func (w *settleWorld) watch(holder *lease.Holder, deadline time.Duration) {
	if w.holder != holder {
		return
	}
	holder.SetVoters(w.voterIDs())
	switch valid := holder.Valid(w.now); {
	case valid && w.writing == 0:
		w.writing, w.primary = w.now, holder.Epoch()
	case !valid && (w.writing > 0 || w.now > deadline):
		w.campaign()
		return
	}
	w.after(50*ms, func() { w.watch(holder, deadline) })
}

// fault kills a host, and returns how long the cluster may take to settle.
func (w *settleWorld) fault() time.Duration {
	leader := max(w.leader, 0)
	w.depose()
	kind := w.rand.IntN(4)
	if kind == 0 { // a new election, whose winner prefers a host that dies
		w.handOver = (leader + 1) % len(w.voterIDs())
		return 5*w.level.Timing().Lease + 6*time.Second
	}
	w.hosts[leader].up = false
	switch kind {
	case 1:
		w.scatter(true)
	case 2:
		w.ballot = time.Second
	}
	return 30 * time.Second
}

// run returns the first violated expectation, or "".
func (w *settleWorld) run() string {
	replica := w.hosts[len(w.hosts)-1]
	w.old, replica.up = w.chance(0.1), w.chance(0.5)
	for i, h := range w.hosts { // each member reports its level to host 0 when it joins
		level := feature.Current
		if h == replica && w.old {
			level = feature.Sinks
		}
		w.hosts[0].features.Observe(h.ID, level, time.Unix(0, 0))
		w.after(ms, func() { w.tick(i) })
	}
	w.campaign()
	w.advance(settleFault)
	var wanted lease.Level
	for i := range w.hosts {
		wanted = max(wanted, w.needed(i, settleRules{}))
	}
	switch {
	case w.old && w.changed:
		return "the level changed although a member is too old"
	case w.old:
		return ""
	case len(w.voterIDs()) < len(w.hosts)-1:
		return fmt.Sprintf("only %v vote", w.voterIDs())
	case w.level != wanted:
		return fmt.Sprintf("the level is %v, but the hosts that vote need %v", w.level, wanted)
	}
	limit := w.fault()
	if w.advance(settleLength); w.writing == 0 || w.writing > settleFault+limit {
		return fmt.Sprintf("no lasting primary within %v of the fault, at level %v", limit, w.level)
	}
	return ""
}

func (w *settleWorld) advance(until time.Duration) {
	for w.now < until {
		e := w.events.pop()
		w.now = e.at
		e.do()
	}
}

// TestClusterSettles checks that distant hosts become voters, and that the survivors of a failure elect one
// lasting primary.
func TestClusterSettles(t *testing.T) {
	for _, voters := range []int{3, 5} {
		for seed := range uint64(schedules(60)) {
			if v := newSettleWorld(seed, voters, settleRules{}).run(); v != "" {
				t.Fatalf("%d voters, seed %d: %s", voters, seed, v)
			}
		}
	}
}

// TestEachSettleRuleIsNeeded disables each rule in settleRules in turn and expects a violation.
func TestEachSettleRuleIsNeeded(t *testing.T) {
	for name, c := range map[string]struct {
		found   uint64 // a seed known to show the violation
		without settleRules
	}{
		"a dead member's support is remembered":        {1, settleRules{liveSupport: true}},
		"a member that is too old blocks":              {103, settleRules{ignoreOld: true}},
		"a node lengthens its own timers":              {9, settleRules{fixedTimers: true}},
		"failed elections lengthen the timers":         {9, settleRules{noTimeouts: true}},
		"the level suits every quorum":                 {1, settleRules{fastestQuorum: true}},
		"hosts that are about to vote are measured":    {1, settleRules{votersOnly: true}},
		"read replicas are not measured":               {0, settleRules{countReplicas: true}},
		"a failed transfer is followed by a new epoch": {0, settleRules{keepEpoch: true}},
	} {
		t.Run(name, func(t *testing.T) {
			simtest.Needed(t, c.found, 500, func(seed uint64) string { return newSettleWorld(seed, 3, c.without).run() })
		})
	}
}
