package sim

import (
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/lease"
	"github.com/lsnode/lsnode/cluster/promote"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/walstream"
)

// primary is a node's state as candidate and primary.
type primary struct {
	leading         int    // the Raft term in which this node leads, or 0
	epoch           uint64 // epoch in which this node is a candidate or the primary
	line            state.Timeline
	candidacyVoters set // the voters when this node became a candidate
	answers         []promote.Answer
	logs            map[string][]state.Position // each voter's log as sent to this candidate, by node ID
	planned         bool
	holder          *lease.Holder
	initialVoters   set  // the voters when this node began to acquire the lease
	open            bool // The primary has opened its database for writes.

	// The next fields decide when a commit is acknowledged as safe from failover.
	base     state.Position         // log position from which this primary started
	known    map[int]state.Position // the newest durable log position that each node has reported, by node index
	acked    state.Position         // the newest position acknowledged as durable on a quorum
	changing bool                   // the primary is waiting for a voter change that it requested
}

func (n *node) becomeFollower() {
	n.primary = primary{}
	n.settling, n.settled = 0, 0
	if n.up {
		n.stateChanged()
	}
}

// leadershipLost ends the candidacy or primary role that the node started in the given Raft term.
func (n *node) leadershipLost(term int) {
	if n.leading == term {
		n.stepDown()
	}
}

// stepDown ends this node's role as candidate or primary. It makes the database read-only, unless this node is
// the only voter.
//
// A node that got far enough to request a lease also tells the voters that it has stopped writing.
func (n *node) stepDown() {
	epoch, wasPlanned := n.epoch, n.planned
	n.w.tracef(n, "steps down in epoch %d", epoch)
	if n.open && n.soleVoter() {
		n.writableUntil = lease.Forever
	}
	if n.w.rules.fencedTooEarly && n.open {
		n.notifyFenced(epoch)
		n.after(300*ms, n.becomeFollower)
		return
	}
	n.becomeFollower()
	if wasPlanned {
		n.notifyFenced(epoch)
	}
}

func (n *node) notifyFenced(epoch uint64) {
	for to := range n.w.nodes {
		n.call(to, func(v *node) { v.voter.Fenced(epoch) })
	}
}

// resign steps down and hands leadership to the given node, as a switchover does. It does nothing on a sole
// voter.
func (n *node) resign(to int) {
	if n.soleVoter() {
		return
	}
	n.stepDown()
	n.handOver(to)
}

func (n *node) handOver(to int) {
	n.w.counts.handovers++
	n.call(to, func(t *node) { t.campaign() })
}

// lead tries to make this node primary, and retries for as long as it is the Raft leader in the given term.
// Simulated witnesses and archive voters cannot be primary, so they hand leadership to a random node instead.
func (n *node) lead(term int) {
	if !n.raft.leader || n.raft.term != term {
		return
	}
	again := func() { n.after(n.w.between(20*ms, 200*ms), func() { n.lead(term) }) }
	if n.leading != 0 {
		again()
		return
	}
	n.becomeFollower()
	if n.witness() || n.archiveVoter() {
		n.handOver(n.w.rand.IntN(len(n.w.nodes)))
		again()
		return
	}
	n.leading = term
	n.propose(&state.Command{Candidacy: &state.Candidacy{Node: id(n.i), Floor: max(n.floor, n.voter.Promised())}}, func(r result) {
		if n.leading != term || n.epoch != 0 || r.err != nil {
			return
		}
		n.candidacyVoters, _ = n.voters()
		n.w.tracef(n, "stands in epoch %d, voters %b", r.epoch, n.candidacyVoters)
		n.epoch, n.line, n.logs = r.epoch, n.state().Timeline(), map[string][]state.Position{}
		n.confirmed, n.minState = true, [2]uint64{max(n.minState[0], r.epoch), n.minState[1]}
		n.requestPositions(r.epoch)
		n.after(4*timing.Lease, func() { n.giveUp(r.epoch, term) })
	})
	n.after(4*timing.Lease, again)
}

// giveUp abandons this node's attempt to become primary after a timeout. The node campaigns again later if it
// is still the Raft leader.
func (n *node) giveUp(epoch uint64, term int) {
	if n.epoch == epoch && n.leading == term && !n.open {
		n.stepDown()
	}
}

func (n *node) refused(epoch, promised uint64) {
	n.floor = max(n.floor, promised)
	if n.epoch == epoch && !n.planned {
		n.becomeFollower()
	}
}

// requestPositions asks all voters for their log positions, and retries until enough have responded or the
// candidacy ends.
func (n *node) requestPositions(epoch uint64) {
	if n.epoch != epoch || n.planned {
		return
	}
	for to := range n.w.nodes {
		if n.candidacyVoters.has(to) {
			sent := n.line
			n.call(to, func(v *node) {
				n.w.absences.asked(v, epoch, sent)
				v.handlePositionRequest(n, epoch, n.line)
			})
		}
	}
	n.after(250*ms, func() { n.requestPositions(epoch) })
}

// handlePositionResponse records a voter's log position for this candidate. Once a quorum has responded, the
// candidate either catches up with the most advanced voter or hands leadership to a better node.
func (n *node) handlePositionResponse(epoch uint64, a promote.Answer, log []state.Position) {
	if n.epoch != epoch || n.planned {
		return
	}
	n.answers = append(n.answers, a)
	n.logs[a.Node] = log
	in := promote.Input{Self: id(n.i), Voters: n.candidacyVoters.ids(), Databases: []string{db}, Timeline: n.line, Answers: n.answers}
	own := n.logs[id(n.i)] != nil
	switch {
	case n.w.rules.anyAnswer || n.w.rules.ownPosition && own && len(n.logs) > len(in.Voters)/2:
		in.Voters = []string{id(n.i)}
	case n.w.rules.noCut || n.w.rules.noLine:
		in.Timeline = state.Timeline{}
	}
	plan, err := promote.Choose(in)
	if err != nil || n.w.absences.mustWait(n) {
		return
	}
	n.planned = true
	if plan.HandOver != "" && n.w.chance(0.7) {
		target := slices.IndexFunc(n.w.nodes, func(t *node) bool { return id(t.i) == plan.HandOver })
		n.stepDown()
		n.handOver(target)
		return
	}
	n.advance(plan.Targets[db])
}

// advance finishes this candidate's promotion. The candidate requests the lease, catches up with the most
// advanced voter, and records itself as primary through Raft. These steps take simulated time, so other events
// can interleave.
func (n *node) advance(target promote.Target) {
	epoch, term := n.epoch, n.leading
	var log []state.Position
	if !target.Position.IsZero() {
		from := n.logs[target.From[0]]
		log = slices.Clone(from[:slices.Index(from, target.Position)+1])
	}
	own := timing
	if n.w.rules.noMargin {
		own.Margin = 0
	}
	n.holder = lease.NewHolder(epoch, id(n.i), own)
	n.initialVoters, _ = n.voters()
	n.holder.SetVoters(n.initialVoters.ids())
	n.renew(epoch)
	fetching := n.w.between(0, []time.Duration{0, 0, 200 * ms, 1500 * ms}[n.w.rand.IntN(4)])
	n.after(fetching, func() {
		if n.epoch != epoch || n.voter.Promised() > epoch {
			return
		}
		n.log, n.durable, n.base = log, len(log), target.Position
		n.propose(&state.Command{Promote: &state.Promote{Epoch: epoch, Node: id(n.i), Start: map[string]state.Position{db: target.Position}}}, func(r result) {
			switch {
			case n.epoch != epoch || n.leading != term:
			case r.err != nil:
				n.stepDown()
			default:
				n.after(n.w.between(0, 5*ms), func() { n.serve(epoch) })
			}
		})
	})
}

// leaseHeld updates the lease's voter set and reports whether the lease is valid.
func (n *node) leaseHeld() bool {
	if !n.w.rules.leaseStart && !n.w.rules.leaseLate {
		n.refresh()
	}
	return n.holder.Valid(n.clock())
}

// superseded reports whether a newer Raft term has started since this node was elected. Another leader may have
// changed the voters by then, so this primary must not extend its lease or acknowledge commits.
func (n *node) superseded() bool { return n.raft.term != n.leading && !n.w.rules.laterVoters }

func (n *node) refresh() {
	if n.superseded() {
		n.holder.Resign()
		return
	}
	voters, _ := n.voters()
	n.holder.SetVoters(voters.ids())
}

// renew asks every node to renew this node's lease, and repeats until this node steps down.
func (n *node) renew(epoch uint64) {
	if n.epoch != epoch || n.holder == nil {
		return
	}
	if n.open && !n.leaseHeld() {
		n.fenceAndStepDown()
		return
	}
	sent := n.clock()
	for to := range n.w.nodes {
		n.call(to, func(v *node) {
			if !v.promises(epoch) {
				return
			}
			n.w.send(v, n, func(h *node) {
				if h.epoch != epoch || h.holder == nil {
					return
				}
				at := sent
				if n.w.rules.countFromReply {
					at = h.clock()
				}
				h.holder.Answered(id(v.i), at)
			})
		})
	}
	n.after(timing.Renewal, func() { n.renew(epoch) })
}

// fenceAndStepDown makes a primary step down after it has lost its lease. It may wait first, because a real
// primary needs time to fence its database, which makes it read-only. During the wait, the simulated primary
// can still acknowledge earlier commits.
func (n *node) fenceAndStepDown() {
	d, term := n.w.fenceDelay(), n.leading
	if d == 0 {
		n.stepDown()
		return
	}
	n.after(d, func() { n.leadershipLost(term) })
}

func (n *node) promises(epoch uint64) bool {
	if n.w.rules.noHold {
		return epoch >= n.voter.Promised()
	}
	if !n.participates || !n.voter.Renew(n.clock(), epoch, timing.Lease) {
		return false
	}
	n.checkCloneVote("promise")
	n.w.absences.granted(n, epoch)
	return true
}

// The serve method makes the database writable once this new primary holds the lease.
//
// A later failover keeps an epoch's commits only if the cluster state records where the database started in
// that epoch. An election in which no voter had data records no such position. In that case, the method first
// records that the database starts empty.
func (n *node) serve(epoch uint64) {
	if n.epoch != epoch || n.open {
		return
	}
	if !n.leaseHeld() {
		n.after(5*ms, func() { n.serve(epoch) })
		return
	}
	if _, ok := n.state().Timeline().Start(db, epoch); !ok {
		n.initDatabase(epoch)
		return
	}
	n.voter.BecomePrimary(epoch)
	n.open, n.writableUntil, n.known = true, 0, map[int]state.Position{}
	n.w.checkNewPrimary(n)
	n.w.absences.promoted(n)
	last := n.last()
	n.write(state.Position{Epoch: walstream.Epoch(epoch), TXID: last.TXID, Checksum: last.Checksum})
	n.runApplication(epoch)
	n.reship(epoch)
	n.changeVoters(epoch)
}

// initDatabase asks the Raft leader to record that the database starts from scratch in this epoch. It retries
// until this node has opened the database for writes or has stepped down.
func (n *node) initDatabase(epoch uint64) {
	if n.epoch != epoch || n.open {
		return
	}
	for to := range n.w.nodes {
		n.call(to, func(l *node) {
			l.propose(&state.Command{AddDatabase: &state.AddDatabase{Name: db, Epoch: epoch}}, func(r result) {
				if r.err == nil {
					l.w.send(l, n, func(p *node) { p.awaitDatabaseInit(epoch) })
				}
			})
		})
	}
	n.after(300*ms, func() { n.initDatabase(epoch) })
}

// awaitDatabaseInit waits for the Raft command that initializes the database in this epoch to be applied on
// this node. It then makes the database writable.
func (n *node) awaitDatabaseInit(epoch uint64) {
	if n.epoch != epoch || n.open {
		return
	}
	if _, ok := n.state().Timeline().Start(db, epoch); ok {
		n.serve(epoch)
		return
	}
	n.after(10*ms, func() { n.awaitDatabaseInit(epoch) })
}

// runApplication commits at random intervals while the node may write.
func (n *node) runApplication(epoch uint64) {
	n.after(n.w.between(30*ms, 300*ms), func() {
		if n.epoch == epoch && n.open && n.leaseHeld() {
			n.write(state.Position{Epoch: walstream.Epoch(epoch), TXID: n.last().TXID + 1, Checksum: walstream.Checksum(n.w.rand.Uint64())})
			n.runApplication(epoch)
		}
	})
}

// write appends a commit with position p to the log, sends it to the other nodes, and makes it durable
// after a random delay.
func (n *node) write(p state.Position) {
	n.log = append(n.log, p)
	upTo := len(n.log)
	if n.w.rules.unsyncedOwn {
		n.handleAck(n.i, n.epoch, p)
	}
	n.after(n.w.between(0, 30*ms), func() {
		if n.epoch == uint64(p.Epoch) && n.open {
			n.durable = max(n.durable, upTo)
			n.handleAck(n.i, uint64(p.Epoch), p)
		}
	})
	n.ship()
}

// ship sends the whole log to the other nodes that shipsTo selects, which models followers pulling whatever
// they lack. Sometimes it sends only a prefix, which models an interrupted pull.
func (n *node) ship() {
	epoch := n.epoch
	for to := range n.w.nodes {
		log := n.log[:len(n.log):len(n.log)]
		if len(log) > 1 && n.w.chance(n.w.partial) {
			log = log[:1+n.w.rand.IntN(len(log)-1)]
		}
		if to != n.i && n.shipsTo(to) {
			n.call(to, func(f *node) { f.accept(n, epoch, log) })
		}
	}
}

// reship ships the log periodically, in case messages were lost.
func (n *node) reship(epoch uint64) {
	n.after(200*ms, func() {
		if n.epoch == epoch && n.open {
			n.ship()
			n.reship(epoch)
		}
	})
}

// handleAck records a node's durable log position. It then acknowledges the newest commit of this epoch that is
// durable on a quorum, including the primary itself. It does so even after the lease has expired, because only
// the quorum matters for durability.
func (n *node) handleAck(node int, epoch uint64, p state.Position) {
	if n.epoch != epoch || !n.open || n.superseded() || p.Compare(n.known[node]) <= 0 {
		return
	}
	n.known[node] = p
	n.w.tracef(n, "knows that n%d has %v", node, p)
	voters, _ := n.voters()
	if n.w.rules.syncStart {
		voters = n.initialVoters
	}
	for _, q := range slices.Backward(n.log) {
		if uint64(q.Epoch) != epoch && !n.w.rules.olderEpochs || q.Compare(n.acked) <= 0 {
			return
		}
		if have := n.holders(q); n.w.enoughReplicas(have, voters) && have.has(n.i) {
			n.acknowledge(q)
			return
		}
	}
}

// holders returns the nodes known to have position q on disk. A node whose last durable position is from
// another epoch does not count, because its log may have diverged.
func (n *node) holders(q state.Position) set {
	var have set
	for i, p := range n.known {
		if q.Compare(p) <= 0 && (uint64(p.Epoch) == n.epoch || n.w.rules.olderEpochs) {
			have |= set(0).toggle(i)
		}
	}
	return have
}

// acknowledge marks this primary's commits up to position q as acknowledged. Every later primary must have
// them.
func (n *node) acknowledge(q state.Position) {
	for _, p := range slices.Backward(n.log) {
		if p.Compare(n.acked) <= 0 || uint64(p.Epoch) != n.epoch && !n.w.rules.olderEpochs {
			break
		}
		if p.Compare(q) <= 0 {
			n.w.acked[p] = true
		}
	}
	n.w.tracef(n, "acknowledges %v in epoch %d", q, n.epoch)
	n.acked = q
}

// changeVoters changes the voters at random intervals, one at a time.
func (n *node) changeVoters(epoch uint64) {
	if !n.w.changes {
		return
	}
	n.after(n.w.between(20*ms, n.w.changeInterval), func() {
		if n.epoch == epoch && n.open && n.leaseHeld() {
			voters, _ := n.voters()
			if node := n.nextVoterChange(voters, n.w.rand.IntN(len(n.w.nodes))); node != n.i && !n.changing {
				n.toggle(epoch, node)
			}
			n.changeVoters(epoch)
		}
	})
}

// toggle asks Raft to add or remove a node as a voter, if the change is safe. The primary waits for the change
// to commit, but gives up after a random timeout. The change may still take effect afterwards.
func (n *node) toggle(epoch uint64, node int) {
	voters, index := n.voters()
	if !n.mayChange(voters, node) {
		return
	}
	n.changing = true
	if n.w.rules.recordFirst && n.w.archiveNode.has(node) && voters.has(node) {
		n.w.nodes[node].wipe()
	}
	term := n.leading
	over := func() {
		if n.epoch == epoch && n.changing {
			n.changing = false
			if !n.w.rules.leaseStart {
				n.refresh()
			}
		}
	}
	n.after(n.w.between(0, []time.Duration{5 * ms, 5 * ms, 1500 * ms}[n.w.rand.IntN(3)]), func() {
		n.raft.pendingChange = &change{toggle: node, term: term, based: index, done: over}
		n.applyPendingChange()
	})
	n.after(n.w.between(10*ms, []time.Duration{100 * ms, 4000 * ms}[n.w.rand.IntN(2)]), over)
}

// mayChange reports whether a node can be added or removed as a voter without risking acknowledged commits. The
// condition depends on the change:
//   - Adding a regular node: the node must be responsive and have every acknowledged commit.
//   - Adding a voter without data, such as a witness: every resulting quorum must include an up-to-date node.
//   - Removing a voter: every resulting quorum must include an up-to-date node.
func (n *node) mayChange(voters set, node int) bool {
	if n.w.rules.anyVoter {
		return true
	}
	var caughtUp set
	for i, p := range n.known {
		if p.Compare(n.base) >= 0 && (n.acked.IsZero() || n.holders(n.acked).has(i)) {
			caughtUp |= set(0).toggle(i)
		}
	}
	absent := n.w.archiveNode.has(node)
	if voters.has(node) || n.w.witnesses.has(node) && !n.w.rules.witnessAtOnce || absent && !n.w.rules.archiveAtOnce {
		return n.w.mayVote(caughtUp, voters.toggle(node))
	}
	return absent || (caughtUp.has(node) || n.w.witnesses.has(node)) && n.holder.Fresh(id(node), n.clock())
}
