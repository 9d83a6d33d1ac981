package reconcile

import "slices"

// checkCommits fails the simulation if an acknowledged commit can no longer be recovered from any node.
//
// After an event that may legitimately destroy data, such as a disk fault, callers set excuse. Missing commits
// are then exempted from this and later checks.
func (w *world) checkCommits(excuse bool) {
	w.resetFound()
	for _, n := range w.nodes {
		if n.atPath.file >= 0 && !n.dead && !w.isUnfinishedFetch(n) {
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

// isUnfinishedFetch reports whether n has fetched its replica, but has not started a log for it. Such a file has no
// position, so it confirms no commit, and a restarted node overwrites it.
func (w *world) isUnfinishedFetch(n *node) bool {
	return n.log.end == 0 && n.rec.file == n.atPath.file && !n.rec.maybeDirty && !w.files[n.atPath.file].foreign
}

// ownOnly reports whether all commits in a WAL were written by lsnode, and none by an application.
func (w *world) ownOnly(wal int) bool {
	return !slices.ContainsFunc(w.wals[wal].commits, func(c commit) bool { return !c.own })
}

// resetFound reinitializes w.found, which tracks the commits that can still be recovered. It starts with the
// commits in the cluster's history, in quarantined copies, and in files that lsnode has renamed.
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

// markRecoverable records in w.found the commits that are in a node's database file, or that replaying a
// transaction log onto the file would restore. Besides the node's own log, it considers other nodes' logs that
// overlap with it and have not diverged.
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

// markFound records that the commit that produced content c has survived, along with all its ancestors.
func (w *world) markFound(c content) {
	for s := w.byContent[c]; s != 0; s = w.states[s].parent {
		w.found[s] = true
	}
}

// markFoundByPages records in w.found the commits that are still recoverable from a damaged database file. A
// commit counts as recoverable if every page that it wrote is intact.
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

// excuseHidden lets the simulation lose the database version c without reporting data loss.
//
// It is used when an operator copies that version over a database that has a live WAL. The WAL's pages hide
// some of the copied pages. The mix looks like disk damage, so lsnode may overwrite it during a repair.
func (w *world) excuseHidden(c content) {
	if s := w.byContent[c]; s != 0 {
		w.states[s].excused = true
	}
}

// checkReaders checks that each caught-up follower shows a state that some primary has published. It skips
// followers whose files were tampered with after catching up.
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

// finalCheck ends a simulation by checking for data loss, and updates the statistics.
//
// Commits that a majority has confirmed must never be lost. If all nodes survived, even commits without that
// confirmation must be recoverable, unless an injected fault excuses their loss.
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
