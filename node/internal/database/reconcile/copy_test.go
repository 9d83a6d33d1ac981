package reconcile

// alone tells whether no other node that answers has a copy that its log can bring to its end.
func (w *world) alone(n *node) bool {
	for _, o := range w.nodes {
		if o == n || !o.up || o.at.file < 0 || o.log.end == 0 || w.files[o.at.file].garbage {
			continue
		}
		c, _ := w.viewOf(o.at)
		if is, suffices := w.compare(o.log, c); (is == AtLogEnd || suffices) && w.cutOf(o.log) == o.log.end {
			return false
		}
	}
	return true
}

// source returns the most advanced node that can give whole copies, with all that this one's log has.
func (w *world) source(n *node) (best *node) {
	for _, s := range w.nodes {
		if s == n || !s.up || s.has == nothing || s.log.end == 0 || best != nil && !w.further(s.log.end, best.log.end) {
			continue
		}
		o, _, _ := w.observe(s)
		is := Classify(o)
		if o.Path != SameFile || o.DivergedTail || !(is == Equal && (!o.MaybeDirty || s.role == primary) || is == Ahead && s.role == primary) {
			continue
		}
		if own := w.cutOf(n.log); own == 0 || w.within(own, s.log.end) {
			best = s
		}
	}
	return best
}

// offered is from where whole copies are to be had: another node, else the archive. 0: from nowhere.
func (w *world) offered(n *node) int32 {
	if s := w.source(n); s != nil {
		return s.log.end
	}
	if own := w.cutOf(n.log); w.archived != 0 && w.onLine(w.archived) && (own == 0 || w.within(own, w.archived)) {
		return w.archived
	}
	return 0
}

// fetch makes a whole copy. What is left of the file before it is put aside.
func (w *world) fetch(n *node) {
	from := w.offered(n)
	if from == 0 {
		w.stuck(n)
		return
	}
	made := w.makeFile(databaseFile{pages: w.entries[from].after, closed: true})
	n.rec = record{file: made} // before it appears
	if n.at.wal >= 0 {
		c, _ := view(&databaseFile{}, &w.wals[n.at.wal])
		n.aside = append(n.aside, c)
	}
	n.at, n.has, n.taken = pair{made, none}, nothing, from
}

// mend makes the file the log's end, or what another node has. One with another page size is made anew.
func (w *world) mend(n *node, o Observation, c content) {
	if n.log.end != 0 && !o.MaybeDirty && !w.files[n.has.file].foreign && w.has(w.byContent[c], w.byContent[w.end(n)]) {
		for s := w.byContent[c]; s != w.byContent[w.end(n)]; s = w.states[s].parent {
			w.states[s].excused = true // the copy is beyond its log since a power loss, which this node says
		}
	}
	switch {
	case w.files[n.has.file].resized:
		w.fetch(n)
	case o.LogSuffices && n.log.end != 0:
		w.apply(n, w.end(n), c)
	default:
		w.copyFrom(n, c)
	}
}

// copyFrom makes the file that of another node, by the pages that differ.
func (w *world) copyFrom(n *node, c content) {
	from := w.offered(n)
	if from == 0 || from == n.log.end && w.entries[from].after == c {
		w.stuck(n)
		return
	}
	n.taken = from
	w.apply(n, w.entries[from].after, c)
}

// apply writes what differs, as one commit.
func (w *world) apply(n *node, to, from content) {
	w.healed(n)
	mask := differing(from, to)
	if l := &w.wals[n.has.wal]; l.copied == len(l.commits) && !w.rules.bareWAL {
		mask |= 1 // each WAL of a copy begins with the mark
	}
	w.write(n.has.wal, commit{mask: mask, pages: to, closed: true, own: true}, false)
}

// capture ships what is on top of the log's end.
func (w *world) capture(n *node, c content) {
	end := w.end(n)
	was, is := w.byContent[end], w.byContent[c]
	at := w.endOf(n)
	e := w.newEntry(entry{parent: n.log.end, epoch: w.epoch, txid: w.entries[n.log.end].txid + 1, mask: differing(end, c), after: c, place: at})
	if !w.has(is, was) {
		if n.unproven && n.blind {
			w.counts.gap++ // that is said in the guarantees: nobody can tell
			w.over = true
			return
		}
		w.fail("something foreign enters the cluster: n%d ships %v on top of %v", n.id, c, end)
	}
	n.log.end, n.captured = e, at
	w.files[n.has.file].released = false
	w.counts.captured++
}

// endOf is where the WAL ends that a node has open.
func (w *world) endOf(n *node) place {
	l := &w.wals[n.has.wal]
	p := place{salt: l.salt, count: len(l.commits), file: n.has.file, boot: n.boot}
	if p.count > 0 {
		p.id = l.commits[p.count-1].id
	}
	return p
}

// goOn is the life of a node that is no primary while nothing is wrong.
func (w *world) goOn(n *node, o Observation) {
	switch {
	case n.role == candidate && n.log.end == w.target:
		w.promote(n, o)
	case n.role == candidate && !w.within(n.log.end, w.target):
		w.tries = 3 // somebody with more has come back
		w.stuck(n)
	case n.role == candidate:
		w.follow(n, w.target)
	case w.primary >= 0:
		p := w.nodes[w.primary]
		if n.log.end != p.log.end {
			w.follow(n, p.log.end)
		} else if !n.ready {
			n.ready, n.acted = true, n.acts
		}
	}
}

// follow takes the next entry on the way to a goal from a node that has both, or a copy.
func (w *world) follow(n *node, goal int32) {
	if w.pull(n, goal) {
		return
	}
	_, c, _ := w.observe(n)
	w.copyFrom(n, c)
}

// pull takes the next entry on the way to a goal into the log.
func (w *world) pull(n *node, goal int32) bool {
	if n.log.end == 0 || n.log.end == goal || !w.within(n.log.end, goal) {
		return false
	}
	for _, s := range w.nodes {
		if s != n && s.up && w.inLog(s.log, n.log.end) && w.inLog(s.log, goal) {
			n.log.end = w.next(n.log.end, goal)
			return true
		}
	}
	return false
}

// healed tells the judge that a file is the cluster's, whoever has put it there.
func (w *world) healed(n *node) {
	w.files[n.has.file].foreign, w.files[n.has.file].mixed, w.wals[n.has.wal].of, n.blind = false, false, n.has.file, false
}
