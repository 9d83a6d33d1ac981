package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/cluster/state"
)

// The twins type tracks a node that runs twice under the same ID, because a second process was started from a
// copy of its disk.
type twins struct {
	copy *node
	// A node and its clone run under the same ID, but the cluster records only one address per ID. The home
	// field is whichever of the two has that address.
	home *node
	// The generation field is the original node's start count when its disk was cloned. A different count later
	// shows that the original has restarted, after which the test no longer expects the clone to be detected.
	// Zero means that detection is never expected.
	generation int
}

// clone copies node i's disk and starts a second node from the copy, at a separate network address. Set
// "watched" if some other node can always reach both the original and the clone. The test then expects the
// clone to be detected.
func (w *world) clone(i int, watched bool) {
	o := w.nodes[i]
	c := newNode(w, i, o.raft.entries)
	c.netIndex, c.raft.term, c.raft.vote = len(w.nodes), o.raft.term, o.raft.vote
	c.promised, c.log, c.durable = o.promised, slices.Clone(o.log[:o.durable]), o.durable
	w.twins = &twins{copy: c, home: o}
	if watched && o.up {
		w.twins.generation = o.generation
	}
	w.tracef(o, "is copied")
	o.watchLeader()
	c.start()
	c.watchLeader()
}

// reaches reports whether m is up and connected to n in both directions.
func (n *node) reaches(m *node) bool {
	return m.up && !n.w.cut[n.netIndex][m.netIndex] && !n.w.cut[m.netIndex][n.netIndex]
}

// instance returns the process that answers when n contacts node i. There can be two, because some tests start
// a clone of a node with the same ID. instance prefers a reachable process, and then the one at the address
// that the cluster has on record.
func (n *node) instance(i int) *node {
	t := n.w.twins
	if t == nil || t.copy.i != i {
		return n.w.nodes[i]
	}
	for _, b := range []*node{t.home, t.copy, n.w.nodes[i]} {
		if n.reaches(b) {
			return b
		}
	}
	return t.home
}

// seesDuplicate reports whether n can tell that two running processes share the requester's node ID. n contacts
// the address registered for that ID, and checks whether a process other than the requester responds.
func (n *node) seesDuplicate(requester *node) bool {
	t := n.w.twins
	return t != nil && !n.w.rules.noDuplicateCheck && t.home.i == requester.i && t.home != requester && n.reaches(t.home)
}

// refuse permanently stops this node because another running instance has the same ID.
func (n *node) refuse() {
	if n.up {
		n.w.tracef(n, "is refused: it has another body")
		n.w.counts.refused++
		n.crash()
		n.rejected = true
	}
}

// checkDuplicates delays a starting node's voting while it looks for another process with the same node ID. It
// asks the other nodes whether they can reach such a process. If one of them can, the starting node stops
// permanently. The model assumes that reachable nodes respond in time.
//
// If some nodes do not respond, the starting node begins to vote after one lease duration.
func (n *node) checkDuplicates() {
	n.participates = n.w.twins == nil || n.w.rules.participateEarly
	if n.participates {
		return
	}
	n.after(timing.Lease, func() { n.participates = true })
	if n.seesDuplicate(n) {
		n.refuse()
		return
	}
	silent := len(n.w.nodes) - 1
	for to := range n.w.nodes {
		if to == n.i {
			continue
		}
		n.after(n.w.between(0, 10*ms), func() {
			m := n.find(to)
			if !n.reaches(m) {
				return
			}
			if silent--; m.seesDuplicate(n) {
				n.refuse()
			} else if silent == 0 {
				n.participates = true
			}
		})
	}
}

// watchLeader makes this node announce itself again if it has not heard from the Raft leader for a long time.
// The leader may be talking to a clone with the same node ID instead. The announcement lets the leader detect
// that conflict.
func (n *node) watchLeader() {
	n.after(300*ms, func() {
		if n.confirmed && !n.raft.leader && n.w.now-n.raft.heard > 5*raftTimeout {
			n.confirmed = false
			n.announce()
		}
		n.watchLeader()
	})
}

// checkCloneVote is called when n votes or grants a lease. It reports a violation if n is a clone that the
// cluster failed to stop.
//
// Nodes detect a clone by finding the original still running under the same ID. Detection is therefore expected
// only if both of these hold:
//   - The original has not restarted since it was cloned.
//   - A third node can reach the original and the clone.
func (n *node) checkCloneVote(what string) {
	t := n.w.twins
	if t == nil || n != t.copy || n.w.nodes[n.i].generation != t.generation {
		return
	}
	for _, m := range n.w.nodes {
		if m.i != n.i && m.reaches(n) && m.reaches(n.w.nodes[n.i]) {
			n.w.violate("%s sees both bodies of %s, and the second one gives a %s at %v", id(m.i), id(n.i), what, n.w.now)
		}
	}
}

// instances returns all nodes, including the clone.
func (w *world) instances() []*node {
	if w.twins == nil {
		return w.nodes
	}
	return append(w.nodes[:len(w.nodes):len(w.nodes)], w.twins.copy)
}

// newTwinWorld returns a three-node world in which node 0 is cloned after a random delay.
func newTwinWorld(seed uint64, watched bool, r rules) *world {
	w := newWorld(seed, 3, false, r)
	w.deaf, w.closing, w.loss = nil, nil, 0
	w.disturb = w.split
	if watched {
		w.disturb = w.observedFaults
	}
	w.after(w.between(0, 4000*ms), func() { w.clone(0, watched) })
	return w
}

// observedFaults repeatedly breaks links, crashes node 2 and forces elections, in a test that starts a
// duplicate of node 0. Node 1 keeps all its links, so that it can see both the original and the duplicate.
func (w *world) observedFaults() {
	witness, other := w.nodes[1], w.nodes[2]
	if w.twins != nil && w.cut == [len(ids)][len(ids)]bool{} {
		for i := range len(w.nodes) + 1 {
			for j := range len(w.nodes) + 1 {
				w.cut[i][j] = i != j && i != witness.netIndex && j != witness.netIndex && w.chance(0.4)
			}
		}
	}
	if w.chance(0.5) {
		other.crash()
		w.after(w.between(0, 500*ms), other.start)
	}
	for _, n := range w.instances() {
		if w.chance(0.3) {
			n.campaign()
		}
	}
	w.after(w.between(20*ms, w.faultInterval), w.observedFaults)
}

// split changes the network at random intervals. Usually it partitions the original node from its clone and
// assigns the other nodes to random sides. Otherwise it restores all links.
func (w *world) split() {
	clear(w.cut[:])
	if w.chance(0.8) {
		side := set(1 | 2*w.rand.IntN(4))
		for i := range len(w.nodes) + 1 {
			for j := range len(w.nodes) + 1 {
				w.cut[i][j] = side.has(i) != side.has(j)
			}
		}
	}
	w.after(w.between(1000*ms, 4000*ms), w.split)
}

// TestSecondBodyIsRefused checks that a clone of a running node neither votes nor grants leases. Detection
// relies on finding the original still running. The test therefore keeps a third node connected to both
// processes, and stops checking once the original restarts.
func TestSecondBodyIsRefused(t *testing.T) {
	t.Parallel()
	seeds := schedules(t, 200)
	try := func(r rules) (violation string, total counts) {
		for _, seed := range seeds {
			w := newTwinWorld(seed, true, r)
			if v := w.run(length); v != "" {
				return fmt.Sprintf("seed %d: %s", seed, v), total
			}
			total.add(w.counts)
		}
		return "", total
	}
	n := len(seeds)
	v, total := try(rules{})
	t.Logf("%d schedules: %+v", n, total)
	if v != "" {
		t.Error(v)
	} else if total.refused < n*9/10 || total.terms < n {
		t.Error("too little happens for this to mean anything")
	}
	for name, r := range map[string]rules{"others look for the first body": {noDuplicateCheck: true}, "a node asks before it takes part": {participateEarly: true}} {
		if v, _ := try(r); v == "" {
			t.Errorf("no violation was found without the rule that %s", name)
		} else {
			t.Logf("without the rule that %s: %s", name, v)
		}
	}
}

// TestTwoBodiesAcrossAPartition demonstrates a documented limitation. If a partition separates a node from
// its clone, each votes on its own side, so both sides can have a quorum. The test expects runs with two
// writers, a lost acknowledged commit, and conflicting Raft commits.
func TestTwoBodiesAcrossAPartition(t *testing.T) {
	t.Parallel()
	missing := []string{"may write at", "without the acknowledged", "Raft has committed two entries"}
	for seed := range uint64(2000) {
		v := newTwinWorld(seed, false, rules{}).run(length)
		for i, what := range missing {
			if strings.Contains(v, what) {
				t.Logf("seed %d: %s", seed, v)
				missing = slices.Delete(missing, i, i+1)
				break
			}
		}
		if len(missing) == 0 {
			return
		}
	}
	t.Errorf("it does not happen any more that %q: docs/reference/failures.md says it may", missing)
}

// TestTwoBodiesOneEpoch demonstrates a known limitation. If a node's disk is copied and started as a second
// node, both can vote. With a network partition between the two, each side can promote a primary in the same
// epoch.
func TestTwoBodiesOneEpoch(t *testing.T) {
	w := newWorld(0, 3, false, rules{})
	before := w.nodes[0].raft.entries
	half := func(primary int) *state.State {
		s := state.New()
		for _, e := range append(before[1:len(before):len(before)], entry{command: &state.Command{Candidacy: &state.Candidacy{Node: id(primary)}}}) {
			s, _ = w.applyCommand(s, *e.command)
		}
		s, _ = w.applyCommand(s, state.Command{Promote: &state.Promote{Epoch: s.Epoch, Node: id(primary)}})
		return s
	}
	if a, b := half(1).Primary, half(2).Primary; a.Epoch != b.Epoch || a.Node == b.Node {
		t.Errorf("%+v and %+v: docs/reference/failures.md says that they have the same epoch", a, b)
	}
}
