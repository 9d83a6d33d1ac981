package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/lease"
	"github.com/lsnode/lsnode/cluster/promote"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/walstream"
)

const db = "app"

// node is a minimal model of package cluster and a node's data path around the real lease and promotion
// logic. This file covers all roles; primary_test.go covers candidates and primaries.
type node struct {
	w        *world
	i        int
	netIndex int // index in the network; equals i except for a clone
	raft     raft

	// Persistent state.
	promised uint64
	log      []state.Position
	durable  int // number of log entries that are on disk
	diskID   int // incremented when another node replaces this one

	// Volatile state.
	up           bool
	participates bool // the node may vote and grant leases
	rejected     bool // permanently rejected as a duplicate instance
	generation   int  // incremented at each start
	offset       time.Duration
	rate         float64
	voter        *lease.Voter
	floor        uint64 // highest promised epoch that a rejecting voter has reported
	// confirmed means that the node has learned of a replicated state that was current after its last start. It
	// must not truncate its log based on an older state.
	confirmed bool
	minState  [2]uint64 // epoch counter and primary epoch that the local state must reach to be current
	settling  uint64    // epoch of the newest primary that this node has started to follow
	settled   uint64    // epoch of the primary to whose timeline the log was truncated

	primary
	// writableUntil is the time, on the node's clock, until which the application can write to a database that
	// the node failed to close. The guard closes it at that time.
	writableUntil time.Duration
}

func newNode(w *world, i int, first []entry) *node {
	return &node{
		w: w, i: i, netIndex: i, raft: raft{vote: -1, entries: first},
		offset: w.between(time.Minute, time.Hour), rate: 0.97 + 0.06*w.rand.Float64(),
	}
}

func (n *node) String() string { return fmt.Sprintf("n%d (epoch %d)", n.i, n.epoch) }

// clock returns the node's local time, which has its own offset and drift.
func (n *node) clock() time.Duration {
	return n.offset + time.Duration(float64(n.w.now)*n.rate)
}

// call sends a message to the node with the given index, or to its clone if only that is reachable.
func (n *node) call(to int, deliver func(n *node)) { n.w.send(n, n.find(to), deliver) }

// find returns the node with the given index, or its clone if this node reaches that instead.
func (n *node) find(to int) *node {
	if to == n.i {
		return n
	}
	return n.instance(to)
}

// after schedules do to run after d, unless the process crashes first.
func (n *node) after(d time.Duration, do func()) {
	life := n.generation
	n.w.after(d, func() {
		if n.up && n.generation == life {
			do()
		}
	})
}

func (n *node) start() {
	if n.up || n.rejected {
		return
	}
	n.up = true
	n.generation++
	n.w.tracef(n, "starts at %v, promised %d", n.last(), n.promised)
	started := n.clock()
	if n.w.rules.noStartWait {
		started -= timing.Lease
	}
	n.voter = lease.NewVoter(timing, n.promised, started)
	n.floor, n.confirmed, n.settling, n.settled = 0, n.w.rules.unconfirmed, 0, 0
	n.checkDuplicates()
	n.restartRaft()
	if !n.soleVoter() {
		n.writableUntil = 0 // a starting node closes its database to writers
	}
	n.announce()
}

// crash stops the node and discards its unsynced data. On a primary, the application can keep writing until
// the guard closes the database. The guard does so when the lease expires, or earlier, in which case it
// notifies the voters.
func (n *node) crash() {
	n.up = false
	n.log = n.log[:n.durable]
	n.w.tracef(n, "crashes, keeps %v", n.last())
	if n.w.rules.forgetPromise {
		n.promised = 0
	}
	if !n.open {
		n.becomeFollower()
		return
	}
	epoch, life := n.epoch, n.generation
	n.writableUntil = n.holder.Until()
	n.becomeFollower()
	if n.soleVoter() || n.w.chance(0.5) {
		return // the database stays writable until the lease expires
	}
	n.w.after(n.w.between(0, 100*ms), func() {
		if n.generation == life {
			n.writableUntil = 0
			n.notifyFenced(epoch)
		}
	})
}

// mayWrite reports whether the node's application can write now. The model assumes that the database is
// always fenced when the lease expires on the node's own clock.
func (n *node) mayWrite() bool {
	if n.open {
		return n.holder.Valid(n.clock())
	}
	return n.clock() < n.writableUntil
}

func (n *node) soleVoter() bool {
	voters, _ := n.voters()
	return voters == set(0).toggle(n.i)
}

func (n *node) last() state.Position {
	if len(n.log) == 0 {
		return state.Position{}
	}
	return n.log[len(n.log)-1]
}

func lookup(log []state.Position) state.Lookup {
	return func(epoch walstream.Epoch, txid walstream.TXID) (state.Position, bool) {
		for _, p := range slices.Backward(log) {
			if p.Compare(state.Position{Epoch: epoch, TXID: txid}) <= 0 {
				return p, true
			}
		}
		return state.Position{}, false
	}
}

// onLine returns the prefix of log that is on the timeline.
func onLine(line state.Line, log []state.Position) []state.Position {
	if len(log) == 0 {
		return nil
	}
	cut := line.Cut(db, log[len(log)-1], lookup(log))
	return log[:slices.Index(log, cut)+1]
}

// announce retries until a leader has returned the current replicated state. The leader commits an entry
// before it responds, which proves that its state is current.
func (n *node) announce() {
	if n.confirmed {
		return
	}
	if !n.participates {
		n.after(10*ms, n.announce)
		return
	}
	for to := range n.w.nodes {
		n.call(to, func(l *node) {
			if !l.raft.leader {
				return
			}
			l.propose(nil, func(result) {
				if l.seesDuplicate(n) {
					l.w.send(l, n, (*node).refuse)
					return
				}
				if n.w.twins != nil {
					n.w.twins.home = n
				}
				s := l.state()
				l.w.send(l, n, func(a *node) {
					if !a.confirmed {
						a.confirmed, a.minState = true, [2]uint64{s.Epoch, s.Primary.Epoch}
						a.stateChanged()
					}
				})
			})
		})
	}
	n.after(300*ms, n.announce)
}

// following returns the current primary and whether this node may follow it. That requires a sufficiently
// recent state, a primary other than this node, and no candidacy or term of its own.
func (n *node) following() (state.Primary, bool) {
	s := n.state()
	current := n.confirmed && s.Epoch >= n.minState[0] && s.Primary.Epoch >= n.minState[1]
	return s.Primary, current && n.leading == 0 && s.Primary.Epoch != 0 && s.Primary.Node != id(n.i)
}

// stateChanged starts following a new primary. After a random delay it truncates the log to the timeline as
// it was at the time of the call.
func (n *node) stateChanged() {
	p, ok := n.following()
	if !ok || n.settling == p.Epoch {
		return
	}
	n.settling = p.Epoch
	line := n.state().Line()
	n.after(n.w.between(0, []time.Duration{0, 100 * ms}[n.w.rand.IntN(2)]), func() {
		if q, ok := n.following(); ok && q.Epoch == p.Epoch && n.settling == p.Epoch {
			n.settled = p.Epoch
			if n.w.rules.noLine {
				return
			}
			n.truncateLog(onLine(line, n.log))
		}
	})
}

// truncateLog durably replaces the log with a prefix of it.
func (n *node) truncateLog(log []state.Position) {
	n.w.tracef(n, "cuts its log from %v to %d", n.last(), len(log))
	n.log, n.durable = log, min(n.durable, len(log))
}

// handlePositionRequest is the voter's side of a position request. It defers the response for as long as
// the voter has to wait.
func (n *node) handlePositionRequest(to *node, epoch uint64, line state.Line) {
	if !n.participates {
		return
	}
	if to == n && n.soleVoter() {
		n.voter.Fenced(line.Newest()) // no other node can hold a lease, so skip the wait
	}
	d := n.voter.Ask(n.clock(), epoch, line.Newest())
	if d.Wait > 0 {
		n.after(d.Wait, func() { n.handlePositionRequest(to, epoch, line) })
	}
	if promised := n.voter.Promised(); d.Refuse {
		n.w.send(n, to, func(c *node) { c.refused(epoch, promised) })
	}
	if !d.Answer {
		return
	}
	n.checkCloneVote("promise")
	// Sync the log after making the promise, and persist both before responding.
	n.after(n.w.between(0, 5*ms), func() {
		n.promised, n.durable = max(n.promised, epoch), len(n.log)
		if n.voter.Promised() != epoch {
			return
		}
		log := n.log
		if !n.w.rules.noCut && !n.w.rules.noLine {
			log = onLine(line, log)
		}
		log = slices.Clone(log)
		a := promote.Answer{Node: id(n.i), Positions: map[string]state.Position{}, NoPromote: n.witness() || n.archiveVoter()}
		if len(log) > 0 {
			a.Positions[db] = log[len(log)-1]
		}
		n.w.tracef(n, "answers epoch %d of %s: %v", epoch, id(to.i), a.Positions[db])
		n.w.send(n, to, func(c *node) { c.handlePositionResponse(epoch, a, log) })
		if n.w.chance(0.03) { // crash just after responding, to test that the promise survives
			n.after(n.w.between(0, 20*ms), func() {
				n.crash()
				n.w.after(n.w.between(0, 50*ms), n.start)
			})
		}
	})
}

// mayAccept reports whether the node may log or acknowledge data from the primary of epoch.
func (n *node) mayAccept(epoch uint64) bool {
	return epoch >= n.voter.Promised() || n.w.rules.acceptLower
}

// accept handles a log, or a prefix of it, that the primary of epoch has shipped. A node that has not yet
// truncated its log for this term only reports its position.
func (n *node) accept(from *node, epoch uint64, log []state.Position) {
	p, ok := n.following()
	if !ok || p.Epoch != epoch || p.Node != id(from.i) || !n.mayAccept(epoch) || n.witness() {
		return
	}
	last := n.last()
	switch at := slices.Index(log, last); {
	case n.settled != epoch:
	case at >= 0 || last.IsZero():
		n.log = append(n.log[:len(n.log):len(n.log)], log[at+1:]...)
	case last.Compare(log[len(log)-1]) < 0: // the log has diverged: repair it
		same := 0
		for same < len(n.log) && n.log[same] == log[same] {
			same++
		}
		n.w.counts.repaired++
		n.truncateLog(n.log[:same:same])
		n.log = append(n.log, log[same:]...)
	}
	n.sync(from, epoch)
}

// sync makes the log durable after a random delay, and then acknowledges the durable position.
func (n *node) sync(to *node, epoch uint64) {
	ack := func() {
		p := n.last()
		if n.durable > 0 && !n.w.rules.unsyncedAck {
			p = n.log[n.durable-1]
		}
		record := n.diskID
		n.w.send(n, to, func(h *node) {
			if n.diskID == record {
				h.handleAck(n.i, epoch, p)
			}
		})
	}
	if n.w.rules.unsyncedAck {
		ack()
	}
	upTo := n.last()
	n.after(n.w.between(0, 30*ms), func() {
		if at := slices.Index(n.log, upTo); at >= 0 {
			n.durable = max(n.durable, at+1)
		}
		if n.mayAccept(epoch) {
			ack()
		}
	})
}
