package reconcile

import "slices"

// checkCommits checks that every commit that an application made still exists somewhere. If excuse is false,
// as after a node's own step, a missing commit is a violation. If it is true, as after an external event,
// missing commits are exempted from later checks.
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

// resetFound resets w.found, the set of database states that still exist, to those in quarantine, in renamed
// files, or in the cluster's history.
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

// markRecoverable records in w.found the states that can be recovered from a node's file. Those are the
// file's own content, and the states to which the node's log, or another log on the timeline, can bring it.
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
	if w.files[p.file].resized { // The logs have another page size, so none can update this file.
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

// markFound records in w.found that content c, and every state that it was derived from, still exists.
func (w *world) markFound(c content) {
	for s := w.byContent[c]; s != 0; s = w.states[s].parent {
		w.found[s] = true
	}
}

// markFoundByPages records in w.found each commit whose pages survive in c, the content of a damaged file. It
// does nothing if c is exactly a known state.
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

// excuseHidden exempts content c from the check for lost commits. It is used when c is copied over a file
// whose WAL is in use, which lsnode cannot distinguish from damage.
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

// finalCheck runs at the end of a simulation. It checks that no synced commit was lost and, if all nodes
// survived, that every other required commit still exists somewhere. It also counts the commits outside the
// cluster's history, and the unnecessary quarantine entries.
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
