package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/promote"
	"github.com/lsnode/lsnode/cluster/sim/simtest"
	"github.com/lsnode/lsnode/cluster/state"
)

// absences extends a world of two hosts and a witness with long outages, primaries that die at their promotion, and the
// wait for the last primary. It checks that an election without that primary gives up no long run of commits that the
// candidate was away for. Its methods do nothing on a nil value.
type absences struct {
	presenceRules
	processes [3]process
	sustained map[uint64]uint64        // the witness's report, by the candidate's epoch
	alone     map[uint64]time.Duration // how long each epoch's primary could write without the other host's grant
	waits     int                      // responses after which a candidate kept waiting
	takeovers int                      // elections that did not wait for a primary that the candidate never followed
}

// presenceRules injects bugs into the use of package promote.
type presenceRules struct {
	anyElection    bool // being asked in an election counts as presence, even after an absence
	witnessForgets bool // a restarted witness assumes that it has sustained nothing
	alwaysBrief    bool // the witness does not count its grants
}

// process is the volatile state of one node.
type process struct {
	record   *promote.Presence
	followed uint64          // the newest primary whose lease it has renewed after the promotion
	asked    map[uint64]bool // the epochs in whose election it was asked
}

func (a *absences) started(n *node) {
	if a == nil {
		return
	}
	a.processes[n.i] = process{record: &promote.Presence{Node: id(n.i)}, asked: map[uint64]bool{}}
	if a.witnessForgets && n.witness() {
		a.processes[n.i].record.Asked(1, state.Timeline{Terms: []state.Term{{Epoch: 1}}})
	}
}

func (a *absences) asked(n *node, epoch uint64, line state.Timeline) {
	if a == nil || epoch < n.voter.Promised() {
		return
	}
	if a.anyElection && !n.witness() {
		line = state.Timeline{}
	}
	p := a.processes[n.i]
	p.record.Asked(epoch, line)
	p.asked[epoch] = true
}

func (a *absences) answered(n *node, epoch uint64) {
	if a != nil && n.witness() {
		a.sustained[epoch] = a.processes[n.i].record.Sustained()
	}
}

func (a *absences) granted(n *node, epoch uint64) {
	if a == nil || a.alwaysBrief && n.witness() {
		return
	}
	p, promoted := &a.processes[n.i], n.state().Primary.Epoch == epoch
	p.record.Granted(epoch, promoted)
	if promoted {
		p.followed = max(p.followed, epoch)
	}
}

// promoted sometimes kills a node that has just become primary.
func (a *absences) promoted(n *node) {
	if a != nil && n.w.chance(0.4) {
		n.after(n.w.between(0, 10*ms), func() { outage(n) })
	}
}

// mustWait reports whether a candidate with the responses of a quorum still waits for the last primary.
func (a *absences) mustWait(n *node) bool {
	if a == nil || len(n.line.Terms) == 0 {
		return false
	}
	p, last := a.processes[n.i], n.line.Terms[len(n.line.Terms)-1]
	if _, responded := n.logs[last.Node]; responded {
		return false
	}
	if !p.record.Present(n.line, a.sustained[n.epoch]) {
		a.waits++
		return true
	}
	if p.followed < last.Epoch {
		a.takeovers++
	}
	var missed time.Duration
	for _, term := range slices.Backward(n.line.Terms) {
		if term.Node == id(n.i) || term.Epoch <= p.followed {
			break
		}
		if !p.asked[term.Epoch] {
			missed += a.alone[term.Epoch]
		}
	}
	if missed > promote.BriefGrants*timing.Lease {
		n.w.violate("%s gives up %v of commits that it was away for", n, missed)
	}
	return false
}

// outage crashes a node, for a moment or for many leases.
func outage(n *node) {
	if n.up {
		n.crash()
		n.w.after(n.w.between(0, []time.Duration{300 * ms, 10_000 * ms}[n.w.rand.IntN(2)]), n.start)
	}
}

func runAbsences(seed uint64, r presenceRules) (_ *absences, violation string) {
	w := newWorld(seed, 3, false, rules{})
	a := &absences{presenceRules: r, sustained: map[uint64]uint64{}, alone: map[uint64]time.Duration{}}
	w.witnesses, w.absences, w.faultInterval = set(0).toggle(2), a, 5*time.Second
	const step = 50 * ms
	var tick func()
	tick = func() {
		for i, n := range w.nodes[:2] {
			if n.open && n.mayWrite() && !n.holder.Fresh(id(1-i), n.clock()) {
				a.alone[n.epoch] += step
			}
		}
		if w.chance(0.01) {
			outage(w.nodes[w.rand.IntN(3)])
		}
		w.after(step, tick)
	}
	w.after(0, tick)
	return a, w.run(4 * length)
}

func TestElectionWithoutLastPrimaryGivesUpNoLongRun(t *testing.T) {
	t.Parallel()
	seeds := schedules(t, 400)
	n, waits, takeovers := len(seeds), 0, 0
	for _, seed := range seeds {
		a, violation := runAbsences(seed, presenceRules{})
		if violation != "" {
			t.Fatalf("seed %d: %s", seed, violation)
		}
		waits, takeovers = waits+a.waits, takeovers+a.takeovers
	}
	t.Logf("%d schedules, %d waits, %d takeovers from a primary that the candidate never followed", n, waits, takeovers)
	if waits < n || takeovers < n/2 {
		t.Error("too little happens for this to mean anything")
	}
}

func TestEachPresenceRuleIsNeeded(t *testing.T) {
	for name, c := range map[string]struct {
		found uint64 // a seed known to show the violation
		rules presenceRules
	}{
		"an election counts only after the preceding term": {2, presenceRules{anyElection: true}},
		"a restarted witness vouches for no earlier term":  {13, presenceRules{witnessForgets: true}},
		"the witness counts its grants":                    {17, presenceRules{alwaysBrief: true}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simtest.Needed(t, c.found, 5000, func(seed uint64) string {
				_, violation := runAbsences(seed, c.rules)
				return violation
			})
		})
	}
}
