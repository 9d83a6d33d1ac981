package reconcile

import (
	"fmt"
	"slices"
)

// chooser makes the model's nondeterministic choices.
type chooser interface{ pick(n int) int }

// world is the state of the three simulated nodes and their files during one simulation.
type world struct {
	rules *rules
	chooser
	events []event // the events that can occur

	files     []databaseFile
	wals      []walFile
	states    []state
	byContent map[content]int32
	// counters maps each version of the database's header page (page 0 in this model) to the SQLite change
	// counter stored in it.
	counters map[int32]int32
	images   int32
	serial   int32

	entries  []entry
	terms    []term
	epoch    int32
	synced   int32 // newest log entry that is confirmed to be on disk on a quorum
	archived int32 // newest log entry that the archive has, or 0

	nodes        [3]*node
	primary      int
	candidate    int   // ID of the candidate, or none
	target       int32 // log entry that the candidate must reach before it becomes primary
	turn, tries  int
	backup       content
	backupClosed bool
	found        []bool

	violation string
	// Setting this flag ends the simulation early. That happens when lsnode fails to detect that an operator
	// swapped the database file, and replicates the wrong file. The case is a documented limitation, not a
	// violation.
	over       bool
	lastTraced [3]string
	counts     counts
	trace      func(string) // receives trace lines; may be nil
}

// counts holds statistics about one or more simulations.
type counts struct {
	schedules, steps, events, terms, synced, captured, kept int

	// lost is the number of simulations after which no node could rebuild the database. An operator would then
	// have to choose which node's file to continue with.
	lost int
	// The number of times that a primary replicated the wrong database after an operator swapped the file. This
	// is a known gap in lsnode's checks: some swaps are undetectable.
	gap int
	// The number of acknowledged commits missing from the cluster's final database, not counting losses excused
	// by injected faults.
	off int
	// The number of quarantined copies whose commits all survived in the cluster anyway.
	needless int
}

func (c *counts) add(d counts) {
	c.schedules++
	c.steps += d.steps
	c.events += d.events
	c.terms += d.terms
	c.synced += d.synced
	c.captured += d.captured
	c.kept += d.kept
	c.lost += d.lost
	c.gap += d.gap
	c.off += d.off
	c.needless += d.needless
}

func (w *world) fail(format string, args ...any) {
	if w.violation == "" {
		w.violation = fmt.Sprintf(format, args...)
		w.tracef("VIOLATION: %s", w.violation)
	}
}

func (w *world) tracef(format string, args ...any) {
	if w.trace != nil {
		w.trace(fmt.Sprintf(format, args...))
	}
}

// traceAction traces a node's action, omitting consecutive repeats.
func (w *world) traceAction(n *node, o Observation, a Action, c content) {
	if w.trace == nil {
		return
	}
	if said := fmt.Sprintf("n%d: %v, since it is %v (%v) %v", n.id, a, Classify(o), o, c); said != w.lastTraced[n.id] {
		w.lastTraced[n.id] = said
		w.tracef("%s, log %d to %d", said, n.log.begin, n.log.end)
	}
}

// newWorld returns three nodes with one database. If witness is true, the third is a witness.
func newWorld(r *rules, c chooser, witness bool, trace func(string)) *world {
	w := &world{rules: r, chooser: c, byContent: map[content]int32{}, counters: map[int32]int32{}, primary: none, candidate: none, trace: trace}
	w.events = events
	w.states, w.entries = make([]state, 1), make([]entry, 1)
	begun := content{1, 2, 3}
	w.images, w.counters[1] = 3, 10
	w.newState(0, begun, true)
	e := w.newEntry(entry{epoch: 1, txid: 1, mask: 7, after: begun})
	w.epoch, w.terms = 1, []term{{1, e}}
	for i := range w.nodes {
		n := &node{id: i, boot: int32(100 * (i + 1)), log: logFile{e, e, e}, app: nothing, reader: nothing}
		n.atPath = pair{w.makeFile(databaseFile{pages: begun, fenced: true}), none}
		n.rec = record{file: n.atPath.file, end: e}
		w.nodes[i] = n
		w.start(n)
		if witness && i == 2 {
			n.witness, n.atPath, n.log = true, nothing, logFile{}
		}
	}
	return w
}

// begin runs 30 steps on each node, which is enough to elect a primary and let the others follow it.
func (w *world) begin() {
	for i := range 90 {
		w.turnOf(w.nodes[i%3])
	}
}

// turnOf gives node n one turn in the simulation. It first starts an election if one is needed. It then lets n
// perform one action and checks the invariants, unless n is stopped or is a witness.
func (w *world) turnOf(n *node) {
	w.elect()
	if !n.up || n.witness {
		return
	}
	before, log := w.intactCount(), n.log
	w.step(n)
	w.counts.steps++
	if before > 0 && w.intactCount() == 0 && n.log == log {
		w.fail("n%d has given up the last whole copy", n.id)
	}
	w.checkCommits(false)
	w.checkReaders()
}

// happen applies event e to node id, if that is possible.
func (w *world) happen(e, id int) {
	n := w.nodes[id]
	if !n.witness && w.events[e].do(w, n) {
		w.tracef("n%d ! %s", id, w.events[e].name)
		w.counts.events++
	}
	// Excuse any commits that the injected event has just destroyed, because their loss is not lsnode's fault.
	w.checkCommits(true)
}

// intactCount returns the number of nodes with an intact database.
func (w *world) intactCount() (count int) {
	for _, n := range w.nodes {
		if w.intact(n) {
			count++
		}
	}
	return count
}

// intact reports whether node n can rebuild its last logged state without help, from its own database file and
// log.
func (w *world) intact(n *node) bool {
	if n.witness || n.dead || n.atPath.file < 0 || n.secondStep != nil || n.log.end == 0 {
		return false
	}
	f := &w.files[n.atPath.file]
	if f.garbage || f.resized || n.atPath.wal >= 0 && w.wals[n.atPath.wal].of != n.atPath.file {
		return false
	}
	c, _ := w.viewOf(n.atPath)
	if f.foreign {
		c = f.pages
	}
	is, suffices := w.compare(n.log, c)
	return is == AtLogEnd || suffices || !f.foreign && w.descendsFrom(w.byContent[c], w.byContent[w.end(n)])
}

// reaches reports whether n can catch up to the goal just by replaying transaction logs, without downloading
// the database.
func (w *world) reaches(n *node, goal int32) bool {
	if n.atPath.file < 0 || n.log.end == 0 || w.files[n.atPath.file].garbage || w.files[n.atPath.file].foreign {
		return false
	}
	c, _ := w.viewOf(n.atPath)
	if n.atPath.wal >= 0 && w.wals[n.atPath.wal].disagrees {
		c = w.files[n.atPath.file].pages // the node discards such a WAL
	}
	if _, suffices := w.compare(n.log, c); !suffices {
		return false
	}
	for e := n.log.end; e != goal; e = w.next(e, goal) {
		if !w.isAncestor(e, goal) || !slices.ContainsFunc(w.nodes[:], func(o *node) bool { return w.inLog(o.log, e) && w.inLog(o.log, goal) }) {
			return false
		}
	}
	return true
}

// settle stops all external events and checks that every surviving node soon catches up. If no node can
// rebuild the database, it counts that in w.counts.lost instead of failing.
func (w *world) settle() {
	w.tracef("people stop")
	if w.nodes[2].witness && w.pick(2) == 0 {
		n := w.nodes[w.pick(2)]
		// Simulate the permanent loss of one data node, but only if the other data node has an intact database.
		if n.dead = w.intact(w.nodes[1-n.id]); n.dead && n.up {
			w.die(n, false)
		}
		w.checkCommits(true)
	}
	newest := int32(0)
	for _, n := range w.living() {
		n.finishSecondStep()
		n.reader = nothing
		if n.app != nothing {
			w.disconnect(n)
		}
		w.checkCommits(true)
		if !n.up {
			w.fenceByGuard(n)
			w.start(n)
		}
		if cut := w.cutOf(n.log); cut != 0 && (newest == 0 || w.further(cut, newest)) {
			newest = cut
		}
	}
	had := slices.ContainsFunc(w.living(), func(n *node) bool { return w.reaches(n, newest) })
	for i := 0; i < 400 && !w.over && w.violation == "" && (i <= 10 || !w.settled()); i++ {
		w.turnOf(w.nodes[i%3])
	}
	switch {
	case w.over || w.violation != "":
	case !w.settled() && !had:
		w.counts.lost++
	case !w.settled():
		w.fail("not every node is ready again")
	default:
		w.finalCheck()
	}
}

func (w *world) living() []*node {
	return slices.DeleteFunc(slices.Clone(w.nodes[:]), func(n *node) bool { return n.dead })
}

// settled reports whether every living data node is ready and serves the primary's content.
func (w *world) settled() bool {
	if w.primary < 0 {
		return false
	}
	end := w.end(w.nodes[w.primary])
	for _, n := range w.living() {
		if n.witness {
			continue
		}
		if !n.up || !n.ready || n.atPath.file < 0 || n.atPath.wal < 0 {
			return false
		}
		if c, _ := w.viewOf(n.atPath); c != end {
			return false
		}
	}
	return true
}
