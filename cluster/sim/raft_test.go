package sim

import (
	"errors"
	"math/bits"
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
)

// set is a bit set of node indexes.
type set uint16

func all(n int) set { return 1<<n - 1 }

func (s set) has(i int) bool       { return s&(1<<i) != 0 }
func (s set) toggle(i int) set     { return s ^ 1<<i }
func (s set) size() int            { return bits.OnesCount16(uint16(s)) }
func (s set) majority(of set) bool { return (s & of).size() > of.size()/2 }

func (s set) ids() []string {
	var out []string
	for i := range 16 {
		if s.has(i) {
			out = append(out, id(i))
		}
	}
	return out
}

// entry is a Raft log entry: a command, a configuration or a no-op.
type entry struct {
	term    int
	command *state.Command
	// voters is the new set of voters if this entry changes the Raft configuration, and empty otherwise.
	voters set
}

// result is the result of applying a committed entry.
type result struct {
	epoch uint64
	err   error
}

const (
	heartbeat   = 80 * ms
	raftTimeout = 400 * ms
)

// raft is a minimal Raft whose configuration changes add or remove one voter at a time. It has no
// snapshots, sends the whole log in each message, and allows elections at any time.
type raft struct {
	// Persistent state.
	term    int
	vote    int // the candidate voted for in this term, or -1
	entries []entry

	// Volatile state.
	leader        bool
	votes         set
	match         []int
	commitIndex   int // number of entries known to be committed
	applied       int // number of entries applied
	heard         time.Duration
	waiting       map[int]func(result) // callbacks for this term's proposals, by index
	pendingChange *change              // a voter change waiting for the previous one to commit
}

// change is a voter change that a primary has requested from Raft.
type change struct {
	toggle int
	term   int // Raft term of the requesting primary
	// This field is the Raft log index of the voter configuration at the time when the primary asked to add or
	// remove a voter. Raft drops the request if the configuration has changed since then.
	based int
	done  func()
}

// voters returns the newest configuration in the node's log, committed or not,
// and its index.
func (n *node) voters() (set, int) {
	for i, e := range slices.Backward(n.raft.entries) {
		if e.voters != 0 {
			return e.voters, i + 1
		}
	}
	panic("there is always a configuration")
}

// state returns the replicated state that the node has applied.
func (n *node) state() *state.State { return n.w.states[n.raft.applied-1] }

// restartRaft discards Raft's volatile state. The initial configuration always counts as committed.
func (n *node) restartRaft() {
	r := &n.raft
	*r = raft{term: r.term, vote: r.vote, entries: r.entries, applied: 1, commitIndex: 1, heard: n.w.now}
	n.after(n.w.between(raftTimeout, 2*raftTimeout), n.timeout)
}

// timeout is the Raft election timer. It starts a campaign if the node has not heard from a leader recently.
func (n *node) timeout() {
	if !n.raft.leader && n.w.now-n.raft.heard > raftTimeout {
		n.campaign()
	}
	n.after(n.w.between(raftTimeout/2, raftTimeout), n.timeout)
}

// campaign starts a Raft election.
func (n *node) campaign() {
	r := &n.raft
	voters, _ := n.voters()
	if !n.up || !n.participates || r.leader || !voters.has(n.i) {
		return
	}
	n.newTerm(r.term + 1)
	r.vote, r.votes, r.heard = n.i, set(0).toggle(n.i), n.w.now
	n.checkCloneVote("vote")
	term, length, last := r.term, len(r.entries), r.entries[len(r.entries)-1].term
	for to := range n.w.nodes {
		if to != n.i {
			n.w.sendRaft(n, n.find(to), func(v *node) { v.voteFor(n, term, length, last) })
		}
	}
	n.checkElected(term)
}

// newTerm moves to a new Raft term with no known leader. If the node was the leader, it keeps acting as
// candidate or primary for a random delay, which models a late notification.
func (n *node) newTerm(term int) {
	r := &n.raft
	if r.leader {
		old := r.term
		r.leader, r.pendingChange = false, nil
		n.after(n.w.between(0, []time.Duration{0, 20 * ms, 2000 * ms}[n.w.rand.IntN(3)]), func() { n.leadershipLost(old) })
	}
	r.term, r.vote, r.votes, r.waiting = term, -1, 0, map[int]func(result){}
}

func (n *node) voteFor(candidate *node, term, length, last int) {
	r := &n.raft
	if term > r.term {
		n.newTerm(term)
	}
	own := r.entries[len(r.entries)-1].term
	upToDate := last > own || last == own && length >= len(r.entries)
	if term < r.term || !upToDate || r.vote >= 0 && r.vote != candidate.i {
		return
	}
	r.vote, r.heard = candidate.i, n.w.now
	n.checkCloneVote("vote")
	n.w.sendRaft(n, candidate, func(c *node) {
		if c.raft.term == term && c.raft.votes.has(c.i) && !c.raft.leader {
			c.raft.votes |= set(0).toggle(n.i)
			c.checkElected(term)
		}
	})
}

func (n *node) checkElected(term int) {
	r := &n.raft
	voters, _ := n.voters()
	if r.term != term || r.leader || !r.votes.majority(voters) {
		return
	}
	r.leader, r.match = true, make([]int, len(n.w.nodes))
	n.append(entry{})
	n.beat(term)
	n.after(n.w.between(0, 20*ms), func() { n.lead(term) })
}

// append adds an entry to the leader's durable log, replicates it and returns its index.
func (n *node) append(e entry) int {
	r := &n.raft
	e.term = r.term
	r.entries = append(r.entries[:len(r.entries):len(r.entries)], e)
	r.match[n.i] = len(r.entries)
	n.replicate()
	n.advanceCommit()
	return len(r.entries)
}

func (n *node) beat(term int) {
	if n.raft.leader && n.raft.term == term {
		n.replicate()
		n.after(heartbeat, func() { n.beat(term) })
	}
}

func (n *node) replicate() {
	term, entries, known := n.raft.term, n.raft.entries, n.raft.commitIndex
	for to := range n.w.nodes {
		if to != n.i {
			n.w.sendRaft(n, n.find(to), func(f *node) { f.follow(n, term, entries, known) })
		}
	}
}

// follow handles a leader's log, like Raft's AppendEntries.
func (n *node) follow(leader *node, term int, entries []entry, known int) {
	r := &n.raft
	if term < r.term {
		own := r.term
		n.w.sendRaft(n, leader, func(l *node) {
			if own > l.raft.term {
				l.newTerm(own)
			}
		})
		return
	}
	if term > r.term {
		n.newTerm(term)
	}
	r.heard = n.w.now
	same := min(len(entries), len(r.entries))
	if same == 0 || entries[same-1].term != r.entries[same-1].term {
		same = 0
		for entries[same].term == r.entries[same].term {
			same++
		}
		r.entries = r.entries[:same:same]
	}
	if len(entries) > len(r.entries) {
		r.entries = entries
	}
	length := len(entries)
	n.w.sendRaft(n, leader, func(l *node) {
		if l.raft.leader && l.raft.term == term && l.raft.match[n.i] < length {
			l.raft.match[n.i] = length
			l.advanceCommit()
		}
	})
	r.commitIndex = max(r.commitIndex, min(known, length))
	n.apply()
}

// advanceCommit raises the leader's commit index to the last entry that is stored on a quorum. As Raft
// requires, that entry must be from the leader's own term.
func (n *node) advanceCommit() {
	r := &n.raft
	voters, _ := n.voters()
	for i := len(r.entries); i > r.commitIndex && r.entries[i-1].term == r.term; i-- {
		var have set
		for j, m := range r.match {
			if m >= i {
				have |= set(0).toggle(j)
			}
		}
		if have.majority(voters) {
			r.commitIndex = i
			n.apply()
			break
		}
	}
	n.applyPendingChange()
}

// apply applies committed entries to the replicated state. A follower sometimes postpones the remaining
// entries, which models a slow node.
func (n *node) apply() {
	r := &n.raft
	for r.applied < r.commitIndex {
		if !r.leader && n.w.chance(0.1) {
			n.after(n.w.between(0, 100*ms), n.apply)
			return
		}
		e := r.entries[r.applied]
		if r.applied == len(n.w.committed) {
			n.w.commit(e)
		}
		if n.w.committed[r.applied] != e {
			n.w.violate("Raft has committed two entries at index %d", r.applied+1)
		}
		r.applied++
		if done := r.waiting[r.applied]; done != nil {
			delete(r.waiting, r.applied)
			done(n.w.results[r.applied-1])
		}
		n.stateChanged()
	}
}

// commit applies a newly committed entry and caches the resulting state for all nodes.
func (w *world) commit(e entry) {
	current, res := state.New(), result{}
	if len(w.states) > 0 {
		current = w.states[len(w.states)-1]
	}
	switch {
	case e.command == nil:
	case w.rules.anyCandidacy && e.command.Promote != nil:
		current = forcePromote(current, *e.command.Promote)
	case w.rules.noLine && e.command.Promote != nil:
		p := *e.command.Promote
		current, res = w.applyCommand(current, state.Command{Promote: &state.Promote{Epoch: p.Epoch, Node: p.Node}})
		if res.err == nil {
			current.History[len(current.History)-1].Start = p.Start
		}
	default:
		current, res = w.applyCommand(current, *e.command)
	}
	w.committed, w.states, w.results = append(w.committed, e), append(w.states, current), append(w.results, res)
}

// applyCommand returns the state and result of applying c to s.
func (w *world) applyCommand(s *state.State, c state.Command) (*state.State, result) {
	data, err := c.Encode()
	if err != nil {
		panic(err)
	}
	next, epoch, err := state.Apply(s, data)
	switch {
	case errors.Is(err, state.ErrOffLine) && !w.reinitialized:
		w.violate("%v", err)
	case errors.Is(err, state.ErrOffLine):
		w.counts.staleCandidacies++
	case err == nil && c.Candidacy != nil:
		w.reinitialized = false
	case err == nil && c.AddDatabase != nil && c.AddDatabase.Epoch != 0:
		w.reinitialized = true
	}
	return next, result{epoch, err}
}

// forcePromote injects a bug: it promotes a candidate without checking whether another node has since
// campaigned in a higher epoch.
func forcePromote(s *state.State, p state.Promote) *state.State {
	next := *s
	next.History = append(slices.Clone(s.History), state.Term{Epoch: p.Epoch, Node: p.Node, Start: p.Start})
	next.Primary = state.Primary{Node: p.Node, Epoch: p.Epoch}
	return &next
}

// propose appends a command if the node is the leader. The done callback runs only if this node applies the
// entry in the same term; otherwise the outcome is unknown.
func (n *node) propose(c *state.Command, done func(result)) {
	if n.raft.leader {
		n.raft.waiting[len(n.raft.entries)+1] = done
		n.append(entry{command: c})
	}
}

// applyPendingChange appends a requested voter change to the Raft log, once Raft's rules allow it. The previous
// change must be committed, and the leader must have committed an entry in its current term.
//
// It drops the request if the voters or the term have changed in the meantime.
func (n *node) applyPendingChange() {
	r := &n.raft
	voters, index := n.voters()
	c := r.pendingChange
	if c == nil || !r.leader || index > r.commitIndex || r.entries[r.commitIndex-1].term != r.term {
		return
	}
	r.pendingChange = nil
	next := voters.toggle(c.toggle)
	switch {
	case next == 0, index != c.based && !n.w.rules.unguarded, r.term != c.term && !n.w.rules.anyTerm:
		return
	}
	n.w.counts.changed++
	n.w.enrol(voters, c.toggle, n.epoch)
	n.w.tracef(n, "makes %b the voters", next)
	r.waiting[len(r.entries)+1] = func(result) {
		n.w.replace(voters, c.toggle)
		c.done()
	}
	n.append(entry{voters: next})
}
