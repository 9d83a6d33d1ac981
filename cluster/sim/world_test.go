package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/lease"
	"github.com/lsnode/lsnode/cluster/state"
)

// rules lists the protocol's safety rules. Each true field disables one, with the effect described next to
// it.
type rules struct {
	noHold bool // a voter grants a lease but accepts a new candidate without waiting for that lease to expire
	// a restarted voter accepts candidates without waiting for the leases that it granted earlier to expire
	noStartWait    bool
	noMargin       bool // the primary writes until the very end of the lease, with no margin for clock drift
	countFromReply bool // the lease is measured from a renewal's response instead of from when the request was sent
	fencedTooEarly bool // the voters are told that writes have stopped before the database is closed
	forgetPromise  bool // a crash makes a voter forget its promise to reject lower epochs
	acceptLower    bool // a voter accepts commits from an epoch that it has promised to reject
	anyAnswer      bool // a candidate is promoted without responses from a quorum
	ownPosition    bool // a new primary continues from its own log position even if a voter is further ahead
	unsyncedAck    bool // a follower acknowledges before its fsync
	unsyncedOwn    bool // the primary counts itself toward a commit's quorum before its own fsync
	olderEpochs    bool // a primary also acknowledges commits from earlier epochs by counting their replicas
	noCut          bool // voters report log entries to a candidate although an earlier failover discarded them
	// a candidate compares logs by epoch and TXID alone, as in Raft, ignoring what earlier failovers discarded
	noLine           bool
	anyCandidacy     bool // a candidate can be promoted although a newer candidacy exists
	unconfirmed      bool // a restarted node truncates its log based on a replicated state that may be stale
	syncStart        bool // commits are acknowledged by a quorum of the primary's initial voters, ignoring later changes
	leaseStart       bool // the lease is granted by a quorum of the primary's initial voters, ignoring later changes
	leaseLate        bool // the lease uses a changed voter set only after the request for the change has returned
	anyVoter         bool // voters are added and removed regardless of who has caught up
	unguarded        bool // a voter change is applied even if the configuration has changed since it was checked
	laterVoters      bool // a deposed primary counts voters that a later Raft leader has configured
	anyTerm          bool // a voter change may be applied in a later Raft term
	noDuplicateCheck bool // no node checks whether two running instances have the same node ID
	participateEarly bool // a starting node votes before it has checked that no other instance has its ID
	witnessCounts    bool // a witness counts toward a commit's quorum although it stores no data
	witnessAtOnce    bool // a witness becomes a voter before the others have caught up
	archiveAtOnce    bool // the archive becomes a voter before the hosts have caught up
	recordFirst      bool // the archive voter's record is deleted before its vote is removed
	sameHost         bool // a replacement host is mistaken for its predecessor
	// fewCopies makes a primary in a cluster with a witness acknowledge a commit before a majority has it. The
	// primary waits only for enough replicas to intersect every quorum of the current voters.
	fewCopies bool
}

const ms = time.Millisecond

var timing = lease.Timing{Renewal: 100 * ms, Lease: 600 * ms, Margin: 100 * ms}

// event is an action scheduled at a simulated time.
type event struct {
	at  time.Duration
	seq int // orders events with the same time by when they were scheduled
	do  func()
}

func (e *event) before(f *event) bool { return e.at < f.at || e.at == f.at && e.seq < f.seq }

// queue is a min-heap of events. It is hand-written because the interface calls of container/heap would
// take half of the simulation's time.
type queue []event

func (q *queue) push(e event) {
	h := append(*q, e)
	i := len(h) - 1
	for i > 0 {
		parent := (i - 1) / 2
		if !e.before(&h[parent]) {
			break
		}
		h[i], i = h[parent], parent
	}
	h[i], *q = e, h
}

func (q *queue) pop() event {
	h := *q
	first, last := h[0], h[len(h)-1]
	h[len(h)-1] = event{}
	h = h[:len(h)-1]
	*q = h
	if len(h) == 0 {
		return first
	}
	i := 0
	for child := 1; child < len(h); child = 2*i + 1 {
		if child+1 < len(h) && h[child+1].before(&h[child]) {
			child++
		}
		if !h[child].before(&last) {
			break
		}
		h[i], i = h[child], child
	}
	h[i] = last
	return first
}

// world is the state of one simulation run.
type world struct {
	rules          rules
	changes        bool // whether the voters change during the run
	rand           *rand.Rand
	now            time.Duration // simulated global time; each node's clock drifts from it
	events         queue
	seq            int
	nodes          []*node
	cut            [len(ids)][len(ids)]bool // links that are down, indexed by sender and receiver
	loss           float64
	changeInterval time.Duration // maximum time between voter changes
	faultInterval  time.Duration // maximum time between faults
	partial        float64       // probability that a follower receives only a prefix of the primary's log
	deaf           *deafness     // makes one node at a time miss its Raft messages; may be nil
	closing        *rand.Rand    // random source for how long closing a database takes; nil means no delay
	twins          *twins        // nil unless a node was cloned
	// witnesses vote but store no databases.
	witnesses   set
	archiveNode set    // the node that plays the archive voter, if any
	disturb     func() // injects a fault and schedules the next; defaults to injectFault

	// The committed Raft log, with the state and result after each entry. Every node has applied a prefix of
	// it.
	committed []entry
	states    []*state.State
	results   []result
	// reinitialized means that the database was started from scratch after the newest candidacy. The positions
	// that the voters reported to that candidate then belong to the discarded database. Its promotion may
	// therefore fail without being a violation.
	reinitialized bool

	acked     map[state.Position]bool
	primaries map[uint64]string // the primary's ID and start count, by epoch
	counts    counts
	violation string
	trace     func(line string) // receives trace lines, if set
}

// tracef adds a line about n to the trace.
func (w *world) tracef(n *node, format string, args ...any) {
	if w.trace != nil {
		w.trace(fmt.Sprintf("%12v %s ", w.now, id(n.i)) + fmt.Sprintf(format, args...))
	}
}

// counts counts events in a simulation run, so that tests can check that the runs make enough progress.
type counts struct{ terms, acked, changed, repaired, handovers, staleCandidacies, refused, replaced int }

func (c *counts) add(d counts) {
	c.terms += d.terms
	c.acked += d.acked
	c.changed += d.changed
	c.repaired += d.repaired
	c.handovers += d.handovers
	c.staleCandidacies += d.staleCandidacies
	c.refused += d.refused
	c.replaced += d.replaced
}

func newWorld(seed uint64, n int, changes bool, r rules) *world {
	w := &world{
		rules: r, changes: changes, rand: rand.New(rand.NewPCG(seed, 1)),
		acked: map[state.Position]bool{}, primaries: map[uint64]string{},
	}
	w.loss = []float64{0, 0.05, 0.3}[w.rand.IntN(3)]
	w.changeInterval = []time.Duration{100 * ms, 600 * ms}[w.rand.IntN(2)]
	w.faultInterval = []time.Duration{1000 * ms, 1000 * ms, 400 * ms}[w.rand.IntN(3)]
	w.partial = []float64{0.2, 0.2, 0.9}[w.rand.IntN(3)]
	if seed%16 == 5 {
		w.deaf = &deafness{rand: rand.New(rand.NewPCG(seed, 2))}
	}
	if seed%32 == 5 {
		w.closing = rand.New(rand.NewPCG(seed, 3))
	}
	voters := all(n)
	if changes {
		voters = all(1 + w.rand.IntN(n))
	}
	first := []entry{{voters: voters}}
	w.commit(first[0])
	for i := range n {
		first = append(first, entry{command: &state.Command{PutNode: &state.Node{ID: id(i), Name: id(i), Address: "sim:1"}}})
	}
	first = append(first, entry{command: &state.Command{AddDatabase: &state.AddDatabase{Name: db}}})
	for i := range n {
		w.nodes = append(w.nodes, newNode(w, i, first))
	}
	return w
}

var ids = [...]string{"n0", "n1", "n2", "n3", "n4", "n5", "n6", "n7"}

func id(i int) string { return ids[i] }

// run simulates the given duration and returns the first violation, or "".
func (w *world) run(length time.Duration) string {
	for _, n := range w.nodes {
		n.start()
	}
	if w.disturb == nil {
		w.disturb = w.injectFault
	}
	w.after(0, w.disturb)
	w.after(0, w.elect)
	for len(w.events) > 0 && w.violation == "" {
		e := w.events.pop()
		if e.at > length {
			break
		}
		w.now = e.at
		e.do()
		w.check()
	}
	w.counts.acked = len(w.acked)
	return w.violation
}

func (w *world) after(d time.Duration, do func()) {
	w.seq++
	w.events.push(event{at: w.now + d, seq: w.seq, do: do})
}

// between returns a random duration from low to high, inclusive.
func (w *world) between(low, high time.Duration) time.Duration {
	return low + time.Duration(w.rand.Int64N(int64(high-low)+1))
}

func (w *world) chance(p float64) bool { return w.rand.Float64() < p }

// send delivers a message, which may be delayed, duplicated or lost. It is delivered even if the receiver
// has restarted in the meantime.
func (w *world) send(from, to *node, deliver func(n *node)) {
	if from != to && (w.cut[from.netIndex][to.netIndex] || w.chance(w.loss)) {
		return
	}
	copies := 1
	if w.chance(0.02) {
		copies = 2
	}
	for range copies {
		delay := w.between(0, 3*ms)
		switch {
		case from == to:
			delay = 0
		case w.chance(0.03):
			delay = w.between(0, 900*ms)
		}
		w.after(delay, func() {
			if to.up {
				deliver(to)
			}
		})
	}
}

// deafness makes one random node at a time miss all Raft messages for a while.
type deafness struct {
	rand  *rand.Rand
	node  int
	until time.Duration
}

// at returns the node that misses Raft messages at the given time.
func (d *deafness) at(now time.Duration, nodes int) int {
	if now >= d.until {
		d.node, d.until = d.rand.IntN(nodes), now+500*ms+time.Duration(d.rand.Int64N(int64(3000*ms)))
	}
	return d.node
}

// sendRaft sends a Raft message, which can also be dropped by w.deaf. Raft has its own connections, so a
// leader may learn late that it was deposed while other traffic still arrives.
func (w *world) sendRaft(from, to *node, deliver func(n *node)) {
	if from.participates && (w.deaf == nil || w.deaf.at(w.now, len(w.nodes)) != to.i) {
		w.send(from, to, func(n *node) {
			if n.participates {
				deliver(n)
			}
		})
	}
}

// fenceDelay returns how long a primary that has lost its lease takes to fence, because an application may
// be in the middle of a write.
func (w *world) fenceDelay() time.Duration {
	if w.closing == nil {
		return 0
	}
	return time.Duration(w.closing.Int64N(int64(2000 * ms)))
}

// injectFault crashes a node, cuts or heals links, or makes primaries resign, and then schedules the next
// fault.
func (w *world) injectFault() {
	n := w.nodes[w.rand.IntN(len(w.nodes))]
	switch w.rand.IntN(8) {
	case 0, 1:
		if n.up {
			n.crash()
			w.after(w.between(0, 500*ms), n.start)
		}
	case 2: // isolate one node, in one or both directions
		both := w.chance(0.5)
		for i := range w.nodes {
			w.cut[n.i][i] = true
			w.cut[i][n.i] = w.cut[i][n.i] || both
		}
	case 3: // cut random links
		for i := range w.nodes {
			for j := range w.nodes {
				w.cut[i][j] = w.chance(0.3)
			}
		}
	case 4: // partition the nodes into two sides
		side := set(w.rand.IntN(1 << len(w.nodes)))
		for i := range w.nodes {
			for j := range w.nodes {
				w.cut[i][j] = side.has(i) != side.has(j)
			}
		}
	case 5:
		for _, p := range w.nodes {
			if p.open {
				p.resign(n.i)
			}
		}
	default:
		clear(w.cut[:])
	}
	w.after(w.between(20*ms, w.faultInterval), w.injectFault)
}

// elect forces elections at random times, independently of the election timers.
func (w *world) elect() {
	w.nodes[w.rand.IntN(len(w.nodes))].campaign()
	w.after(w.between(100*ms, 4000*ms), w.elect)
}

// check verifies that at most one node may write. It runs after every event.
func (w *world) check() {
	var writing *node
	for _, n := range w.instances() {
		if !n.mayWrite() {
			continue
		}
		if writing != nil {
			w.violate("%s and %s may write at %v", writing, n, w.now)
		}
		writing = n
	}
}

func (w *world) violate(format string, args ...any) {
	if w.violation == "" {
		w.violation = fmt.Sprintf(format, args...)
	}
}

// checkNewPrimary verifies that a new primary's epoch is unique, that epochs increase, and that the primary
// has every acknowledged position.
func (w *world) checkNewPrimary(n *node) {
	w.counts.terms++
	w.tracef(n, "opens in epoch %d at %v", n.epoch, n.last())
	who := fmt.Sprintf("%s in life %d", id(n.i), n.generation)
	if other, ok := w.primaries[n.epoch]; ok && other != who {
		w.violate("epoch %d has two primaries: %s and %s", n.epoch, other, who)
	}
	w.primaries[n.epoch] = who
	history := n.state().History
	for i := 1; i < len(history); i++ {
		if history[i].Epoch <= history[i-1].Epoch {
			w.violate("epoch %d was promoted after epoch %d", history[i].Epoch, history[i-1].Epoch)
		}
	}
	has := make(map[state.Position]bool, len(n.log))
	for _, p := range n.log {
		has[p] = true
	}
	var lost []state.Position
	for p := range w.acked {
		if !has[p] {
			lost = append(lost, p)
		}
	}
	if len(lost) > 0 {
		first := slices.MinFunc(lost, state.Position.Compare)
		w.violate("n%d opens in epoch %d at %v without the acknowledged %v", n.i, n.epoch, w.now, first)
	}
}
