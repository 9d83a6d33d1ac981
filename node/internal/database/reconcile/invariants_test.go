package reconcile

import "slices"

// checkCommits checks that every acknowledged application commit can still be recovered from some node's file,
// log or quarantine. If the argument is false, a missing commit fails the simulation. If it is true, missing
// commits are instead exempted from later checks. Callers pass true after events that may legitimately destroy
// data, such as disk faults.
func (w *world) checkCommits(excuse bool) {
	w.resetFound()
	for _, n := range w.nodes {
		if n.atPath.file >= 0 && !n.dead {
			w.markRecoverable(n, n.atPath, true)
			if (n.atPath.wal < 0 || n.up && w.ownOnly(n.atPath.wal)) && !w.files[n.atPath.file].mixed {
				w.markFound(w.files[n.atPath.file].pages)
			}
		}
		if n.up && n.open != nothing && n.rec.maybeDirty && n.rec.file == n.open.file && w.wals[n.open.wal].of == n.open.file {
			w.markRecoverable(n, n.open, n.atPath.file == n.open.file)
		}
	}
	w.checkAllFound(excuse)
}

// ownOnly reports whether all commits in a WAL were written by lsnode, and none by an application.
func (w *world) ownOnly(wal int) bool {
	return !slices.ContainsFunc(w.wals[wal].commits, func(c commit) bool { return !c.own })
}

// resetFound starts a new search for the database versions that still exist. It clears w.found, and then adds
// the versions that are in quarantine, in files that lsnode renamed, or in the cluster's history.
func (w *world) resetFound() {
	w.found = append(w.found[:0], make([]bool, len(w.states))...)
	for _, n := range w.living() {
		for _, c := range slices.Concat(n.quarantine, n.aside) {
			w.markFound(c)
			w.markFoundByPages(c)
		}
	}
	if w.primary >= 0 {
		w.markFound(w.entries[w.nodes[w.primary].log.end].after)
	} else {
		w.markFound(w.entries[w.terms[len(w.terms)-1].start].after)
	}
}

// markRecoverable records in w.found which commits survive in a node's database file. A commit also survives if
// replaying a transaction log onto the file would restore it. The node's own log can serve for that. So can
// another node's log, if the two logs overlap and no failover has discarded the other's entries.
func (w *world) markRecoverable(of *node, p pair, stays bool) {
	if w.files[p.file].garbage {
		return
	}
	if p.wal >= 0 && w.wals[p.wal].of != p.file {
		if !w.ownOnly(p.wal) || !of.up {
			return
		}
		p.wal = none
	}
	c, _ := w.viewOf(p)
	if !w.files[p.file].mixed {
		w.markFound(c)
	}
	// The file's page size differs from that of the logged transactions, so they cannot be replayed onto it.
	if w.files[p.file].resized {
		return
	}
	for _, n := range w.living() {
		if n.log.end != 0 && (n == of || w.onTimeline(n.log.end) && (w.inLog(n.log, of.log.end) || w.inLog(of.log, n.log.end))) {
			if is, suffices := w.compare(n.log, c); is == AtLogEnd || stays && (is == EarlierState || suffices) {
				w.markFound(w.end(n))
			}
		}
	}
}

// markFound records in w.found that the database version with content c has not been lost. The same then holds
// for all earlier versions from which it was derived.
func (w *world) markFound(c content) {
	for s := w.byContent[c]; s != 0; s = w.states[s].parent {
		w.found[s] = true
	}
}

// markFoundByPages looks for commits that survive in c, the pages of a damaged database file. A commit survives
// if c still has every page that it wrote. Survivors are recorded in w.found. If the file is not damaged,
// markFoundByPages does nothing.
func (w *world) markFoundByPages(c content) {
	if w.byContent[c] != 0 {
		return
	}
	for i, s := range w.states[1:] {
		own := differing(s.content, w.states[s.parent].content)
		w.found[i+1] = w.found[i+1] || differing(s.content, c)&own == 0
	}
}

func (w *world) checkAllFound(excuse bool) {
	for i := range w.states {
		s := &w.states[i]
		if !s.accepted || s.excused || w.found[i] {
			continue
		}
		if !excuse {
			w.fail("an accepted commit vanishes: %v", s.content)
			return
		}
		s.excused = true
	}
}

// excuseHidden allows the database version c to be lost without failing the simulation. It is called when an
// operator copies c over a database whose WAL still has uncheckpointed commits. SQLite then reads a mix of old
// and new pages, which lsnode cannot tell from disk damage.
func (w *world) excuseHidden(c content) {
	if s := w.byContent[c]; s != 0 {
		w.states[s].excused = true
	}
}

// checkReaders checks that readers of each caught-up follower see a state that was logged. It skips
// followers whose files were changed externally after they caught up.
func (w *world) checkReaders() {
	for _, n := range w.nodes {
		if !n.up || !n.ready || n.acts != n.acted || n.role != follower || n.atPath.file < 0 {
			continue
		}
		c, _ := w.viewOf(n.atPath)
		if !slices.ContainsFunc(w.entries[1:], func(e entry) bool { return e.after == c }) {
			w.fail("readers of n%d see a mixture: %v, the log ends with %v", n.id, c, w.end(n))
		}
	}
}

// finalCheck runs at the end of a simulation, and checks that no synced commit was lost.
//
// If all nodes survived, it also checks the other acknowledged commits, except those that are allowed to be
// lost. Each must be in the cluster's database or in a file that lsnode set aside.
//
// For the statistics, it counts the commits that the cluster's database lacks, and the files that were
// quarantined needlessly.
func (w *world) finalCheck() {
	w.resetFound()
	if len(w.living()) == len(w.nodes) {
		w.checkAllFound(false)
	}
	head := w.byContent[w.end(w.nodes[w.primary])]
	if w.synced != 0 && !w.descendsFrom(head, w.byContent[w.entries[w.synced].after]) {
		w.fail("a synced commit is lost at the end")
	}
	for i, s := range w.states {
		if s.accepted && !s.excused && !w.descendsFrom(head, int32(i)) {
			w.counts.off++
		}
	}
	for _, n := range w.nodes {
		for _, c := range n.quarantine {
			if s := w.byContent[c]; s != 0 && w.descendsFrom(head, s) {
				w.counts.needless++
			}
		}
	}
}
