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

// node is a simulated lsnode instance. It runs the production lease and promotion logic, and models Raft,
// the log and replication. This file has the behavior of every node; primary_test.go adds that of
// candidates and primaries.
type node struct {
	w *world
	i int
	// netIndex is the node's index in world.cut, the table of broken network links. It normally equals i. A
	// clone of a node shares the original's i, but gets its own netIndex so that its links can fail separately.
	netIndex int
	raft     raft

	// Persistent state.
	promised uint64
	log      []state.Position
	durable  int // number of log entries that are on disk
	// diskID is incremented when this node is wiped to play a new, empty node. Acknowledgements sent before the
	// wipe are then dropped.
	diskID int

	// Volatile state.
	up           bool
	participates bool // the node may vote and grant leases
	rejected     bool // the node was stopped permanently because another running node has the same ID
	generation   int  // incremented at each start
	offset       time.Duration
	rate         float64
	voter        *lease.Voter
	// floor is the highest epoch reported by a voter that rejected this node's candidacy. The next candidacy
	// must exceed it.
	floor uint64
	// This field is true once the node has learned the cluster's latest epoch since starting. Until then, the
	// node's cluster state may be stale, so valid commits could appear lost in a failover. The node therefore
	// does not truncate its log before this field is set.
	confirmed bool
	// minState holds two epochs that the Raft leader reported after this node started. The node's copy of the
	// cluster state counts as stale until it has reached both:
	//   - minState[0] is the minimum for State.Epoch, the newest candidate's epoch.
	//   - minState[1] is the minimum for State.Primary.Epoch, the newest primary's epoch.
	minState [2]uint64
	settling uint64 // epoch of the newest primary that this node has started to follow
	// This field is the epoch of the primary that the node follows. It is set when the node has checked its log
	// against that primary's history and dropped conflicting commits, if any.
	settled uint64

	primary
	// writableUntil is the time, on the node's clock, until which applications can still write after this node
	// stops acting as primary.
	//
	// After a crash, applications keep running, so the value is the lease's expiry time. After a sole voter
	// steps down, the value is infinite, because no other node can take over.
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

// call sends a message to the node with the given index. If the test runs a duplicate of that node from a
// copied disk, the duplicate may receive the message instead.
func (n *node) call(to int, deliver func(n *node)) { n.w.send(n, n.find(to), deliver) }

// find returns the process that receives this node's messages for the given node number. In tests that start a
// duplicate node from a copied disk, that may be the original or the duplicate.
func (n *node) find(to int) *node {
	if to == n.i {
		return n
	}
	return n.instance(to)
}

// after schedules a callback to run after the delay d, unless the simulated process crashes first.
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
	n.w.absences.started(n)
	n.checkDuplicates()
	n.restartRaft()
	if !n.soleVoter() {
		// The node starts with a read-only database.
		n.writableUntil = 0
	}
	n.announce()
}

// crash stops the node and discards its unsynced data.
//
// Applications are separate processes, so on a crashed primary they can write until the lease expires. In
// production, a guard process can stop them sooner and notify the voters. crash simulates that at random.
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

// mayWrite reports whether the node's application can write now. The model assumes that the database is always
// closed to writers when the lease expires on the node's own clock.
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

// onLine returns log without its diverged tail: the entries that a failover has excluded from the cluster's
// timeline.
func onLine(line state.Timeline, log []state.Position) []state.Position {
	if len(log) == 0 {
		return nil
	}
	cut := line.Cut(db, log[len(log)-1], lookup(log))
	return log[:slices.Index(log, cut)+1]
}

// The announce method introduces this node to the Raft leader, retrying until there is a response. The response
// carries the cluster's latest epochs. The node compares them with its own state to tell when it has caught up.
//
// Before responding, the leader commits an empty entry to prove that it has not been deposed.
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

// following returns the current primary and whether this node may follow it. The node's copy of the
// replicated state must be current, and the node must not be a candidate or the primary itself.
func (n *node) following() (state.Primary, bool) {
	s := n.state()
	current := n.confirmed && s.Epoch >= n.minState[0] && s.Primary.Epoch >= n.minState[1]
	return s.Primary, current && n.leading == 0 && s.Primary.Epoch != 0 && s.Primary.Node != id(n.i)
}

// stateChanged starts following a new primary, if the cluster state names one. After a random delay, the node
// then drops any commits that the failover discarded.
func (n *node) stateChanged() {
	p, ok := n.following()
	if !ok || n.settling == p.Epoch {
		return
	}
	n.settling = p.Epoch
	line := n.state().Timeline()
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

// handlePositionRequest handles a candidate's request for this voter's log position. It defers the response
// until any lease that the voter has granted is over, and rejects a candidate with an outdated epoch.
func (n *node) handlePositionRequest(to *node, epoch uint64, line state.Timeline) {
	if !n.participates {
		return
	}
	if to == n && n.soleVoter() {
		// A voter normally withholds its vote until the previous primary's lease expires. If this node is the
		// only voter, no other node can be writing. Mark the earlier leases as ended, so that n.voter.Ask below
		// does not wait.
		n.voter.Fenced(line.Newest())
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
	// The voter has promised to reject lower epochs. Make that promise and the log durable before responding.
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
		n.w.absences.answered(n, epoch)
		n.w.tracef(n, "answers epoch %d of %s: %v", epoch, id(to.i), a.Positions[db])
		n.w.send(n, to, func(c *node) { c.handlePositionResponse(epoch, a, log) })
		// Sometimes crash just after responding, to test that the promised epoch survives a restart.
		if n.w.chance(0.03) {
			n.after(n.w.between(0, 20*ms), func() {
				n.crash()
				n.w.after(n.w.between(0, 50*ms), n.start)
			})
		}
	})
}

// mayAccept reports whether the node may store or acknowledge commits from the primary of the given epoch.
func (n *node) mayAccept(epoch uint64) bool {
	return epoch >= n.voter.Promised() || n.w.rules.acceptLower
}

// accept handles a copy of the primary's log, which may be incomplete. It appends the entries that this
// follower lacks and then reports the follower's durable position. After a failover, it appends nothing until
// the follower has discarded the entries that the new primary does not have.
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
	// This node's log has diverged from the primary's. Replace everything after the common prefix.
	case last.Compare(log[len(log)-1]) < 0:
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

// sync makes the log durable after a random delay, and then reports the durable position to the primary. It
// sends no report if the node has meanwhile voted for a candidate with a higher epoch.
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
