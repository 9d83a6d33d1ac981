package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/lease"
)

// archiveVoter reports whether this node plays the archive voter, the object store that casts a third vote
// beside two hosts. The archive voter stores the data sent to it but never becomes primary. It has a new
// identity each time it becomes a voter.
func (n *node) archiveVoter() bool { return n.w.archiveNode.has(n.i) }

// nextVoterChange takes the index of a randomly picked node, and returns the node to add or remove as a voter.
// Returning this node's own index means no change.
//
// The random pick usually stands. However, the archive should vote only when exactly two hosts do. With any
// other number of hosts, nextVoterChange removes the archive first and refuses to add it.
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

// shipsTo decides whether the primary includes the given node in one broadcast of its log. Ordinary nodes are
// always included. The archive voter (an object store that casts the third vote) is included half of the time.
// That models production, where the primary sends it nothing while both hosts are healthy.
func (n *node) shipsTo(to int) bool { return !n.w.archiveNode.has(to) || n.w.chance(0.5) }

// enrol resets the simulated archive when it is about to be added as a voter, so that it joins with an empty
// log and a new identity. For any other voter change, enrol does nothing.
func (w *world) enrol(voters set, node int, epoch uint64) {
	if n := w.nodes[node]; n.archiveVoter() && !voters.has(node) {
		n.wipe()
		n.promised = epoch
		// A starting voter normally waits for its earlier leases to expire. This voter is new and has granted
		// none, so backdate its start to skip the wait.
		n.voter = lease.NewVoter(timing, epoch, n.clock()-timing.Lease)
	}
}

// replace sometimes swaps a host for a new, empty one, just after the host was removed from the voters. This
// happens only in simulations in which the archive can vote.
func (w *world) replace(before set, node int) {
	if n := w.nodes[node]; w.archiveNode != 0 && !n.archiveVoter() && before.has(node) && !n.open && w.chance(0.5) {
		w.counts.replaced++
		n.wipe()
	}
}

// wipe erases a node's log, as if a new node had replaced it. The other nodes forget how far it had replicated,
// unless the test deliberately disables that safety rule.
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
// replaced. In these runs, the archive can cast a third vote when two hosts vote.
func TestNoViolationWithArchive(t *testing.T) {
	for _, nodes := range []int{3, 4, 5} {
		t.Run(fmt.Sprint(nodes-1, " hosts at most"), func(t *testing.T) {
			t.Parallel()
			var total counts
			n, began := schedules(400), time.Now()
			for seed := range uint64(n) {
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
