package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/lease"
)

// archiveVoter reports whether this simulated node stands in for the archive, which a two-host cluster uses as
// a tie-breaking voter. Such a node stores commits but never becomes primary.
func (n *node) archiveVoter() bool { return n.w.archiveNode.has(n.i) }

// nextVoterChange returns the index of the node to add or remove as a voter, normally the caller's random pick.
// A primary never removes itself here, so its own index, n.i, means no change.
//
// One simulated node represents the archive, which may vote only as a tie-breaker between exactly two hosts.
// With any other number of voting hosts, the archive node is chosen for removal and is never added.
func (n *node) nextVoterChange(voters set, picked int) int {
	two := (voters &^ n.w.archiveNode).size() == 2
	switch {
	case n.w.archiveNode == 0:
	case voters&n.w.archiveNode != 0 && !two:
		return n.w.archiveNode.only()
	case n.w.archiveNode.has(picked) && !two:
		return n.i
	}
	return picked
}

// only returns the one member of a set.
func (s set) only() (i int) {
	for !s.has(i) {
		i++
	}
	return i
}

// shipsTo decides whether the primary sends its log to the given node this time. One node represents the
// archive, the tie-breaking voter of a two-host cluster. A real primary sends commits to that voter only when
// needed, so the simulation skips it half the time.
func (n *node) shipsTo(to int) bool { return !n.w.archiveNode.has(to) || n.w.chance(0.5) }

// enrol runs before a voter change. It acts only if the change adds the node that represents the archive, a
// two-host cluster's tie-breaking voter. It then erases that node's state, because the real tie-breaking voter
// also starts empty.
func (w *world) enrol(voters set, node int, epoch uint64) {
	if n := w.nodes[node]; n.archiveVoter() && !voters.has(node) {
		n.wipe()
		n.promised = epoch
		// A voter that has just started normally waits for any leases that it granted earlier to expire. This
		// voter is new, so backdate its start to skip the wait.
		n.voter = lease.NewVoter(timing, epoch, n.clock()-timing.Lease)
	}
}

// The replace method simulates new hardware: with 50% probability, it erases a host that was just removed from
// the voters. A host that is still writable is spared. Only the simulations with a tie-breaking voter in the
// archive model such replacements.
func (w *world) replace(before set, node int) {
	if n := w.nodes[node]; w.archiveNode != 0 && !n.archiveVoter() && before.has(node) && !n.open && w.chance(0.5) {
		w.counts.replaced++
		n.wipe()
	}
}

// wipe erases a node's log, as if an empty machine had replaced it. The other nodes forget its replication
// progress. If rules.sameHost is set, they wrongly assume that the node still has its commits.
func (n *node) wipe() {
	n.w.tracef(n, "is another one")
	n.log, n.durable = nil, 0
	if n.w.rules.sameHost {
		return
	}
	n.diskID++
	for _, p := range n.w.nodes {
		delete(p.known, n.i)
	}
}

// TestNoViolationWithArchive checks that no acknowledged commit is lost while hosts are added, removed and
// replaced. One simulated node stands in for the archive, which a two-host cluster uses as a tie-breaking
// voter.
func TestNoViolationWithArchive(t *testing.T) {
	for _, nodes := range []int{3, 4, 5} {
		t.Run(fmt.Sprint(nodes-1, " hosts at most"), func(t *testing.T) {
			t.Parallel()
			var total counts
			seeds := schedules(t, 400)
			n, began := len(seeds), time.Now()
			for _, seed := range seeds {
				w := newWorld(seed, nodes, true, rules{})
				w.withArchive()
				if v := w.run(length); v != "" {
					t.Fatalf("seed %d: %s", seed, v)
				}
				total.add(w.counts)
			}
			t.Logf("%d schedules, %.0f/s: %+v", n, float64(n)/time.Since(began).Seconds(), total)
			if total.terms < n/2 || total.acked < 3*n || total.changed < n/2 || total.replaced < n/20 {
				t.Error("too little happens for this to mean anything")
			}
		})
	}
}

// TestEachRuleWithArchive checks that the safety rules for changing voters are necessary in a cluster whose
// archive can vote. It disables one rule at a time and expects an invariant violation.
func TestEachRuleWithArchive(t *testing.T) {
	for name, c := range map[string]struct {
		nodes int
		found uint64
		rules rules
	}{
		"the archive votes once both hosts have everything": {4, 524, rules{archiveAtOnce: true}},
		"its record goes once its vote has":                 {4, 1006, rules{recordFirst: true}},
		"a host in another's place votes once it has all":   {4, 48, rules{anyVoter: true}},
		"a host in another's place is not taken for that":   {4, 49, rules{sameHost: true}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for seed := c.found; seed < c.found+search; seed++ {
				w := newWorld(seed, c.nodes, true, c.rules)
				w.withArchive()
				if v := w.run(length); v != "" {
					t.Logf("seed %d: %s", seed, v)
					return
				}
			}
			t.Error("no violation was found without the rule")
		})
	}
}

// withArchive makes the last node play the archive voter, an object store that can cast a third vote.
// Initially, only the first two hosts vote.
func (w *world) withArchive() {
	last := len(w.nodes) - 1
	w.archiveNode = set(0).toggle(last)
	first := entry{voters: all(min(2, last))}
	w.committed[0] = first
	for _, n := range w.nodes {
		n.raft.entries[0] = first
	}
}
