package reconcile

import "slices"

// The alone method reports whether n is the only possible source of the database. Another node counts as a
// source if it is running and can bring its own file up to date from its own log. That log must not have
// diverged from the cluster.
func (w *world) alone(n *node) bool {
	for _, o := range w.nodes {
		if o == n || !o.up || o.atPath.file < 0 || o.log.end == 0 || w.files[o.atPath.file].garbage {
			continue
		}
		c, _ := w.viewOf(o.atPath)
		if is, suffices := w.compare(o.log, c); (is == AtLogEnd || suffices) && w.cutOf(o.log) == o.log.end {
			return false
		}
	}
	return true
}

// source chooses a running node from which n can copy the whole database, or returns nil. It prefers the most
// up-to-date node. The chosen node must have all the commits in n's transaction log, except those that a
// failover discarded.
func (w *world) source(n *node) (best *node) {
	for _, s := range w.nodes {
		if s == n || !s.up || s.open == nothing || s.log.end == 0 || best != nil && !w.further(s.log.end, best.log.end) {
			continue
		}
		o, _, _ := w.observe(s)
		is := Classify(o)
		if o.Path != SameFile || o.DivergedTail || !(is == Equal && (!o.MaybeDirty || s.role == primary) || is == Ahead && s.role == primary) {
			continue
		}
		if own := w.cutOf(n.log); own == 0 || w.isAncestor(own, s.log.end) {
			best = s
		}
	}
	return best
}

// seedPosition looks for a copy of the database that n could download from a peer or the archive. It returns
// the ID of that copy's last commit, or 0 if no copy is available.
func (w *world) seedPosition(n *node) int32 {
	if s := w.source(n); s != nil {
		return s.log.end
	}
	if own := w.cutOf(n.log); w.archived != 0 && w.onTimeline(w.archived) && (own == 0 || w.isAncestor(own, w.archived)) {
		return w.archived
	}
	return 0
}

// fetch creates a new replica, and moves any leftover WAL aside.
func (w *world) fetch(n *node) {
	from := w.seedPosition(n)
	if from == 0 {
		w.stuck(n)
		return
	}
	made := w.makeFile(databaseFile{pages: w.entries[from].after, fenced: true})
	// Like the real code, store the node's metadata about the new replica before moving the replica into place.
	n.rec = record{file: made}
	if n.atPath.wal >= 0 {
		c, _ := view(&databaseFile{}, &w.wals[n.atPath.wal])
		n.aside = append(n.aside, c)
	}
	n.atPath, n.open, n.repairedTo = pair{made, none}, nothing, from
}

// repair restores n's database file from n's own log if that log has all the needed pages. Otherwise it copies
// pages from another node or the archive. A file with the wrong page size is replaced with a new replica.
func (w *world) repair(n *node, o Observation, c content) {
	if n.log.end != 0 && !o.MaybeDirty && !w.files[n.open.file].foreign && w.descendsFrom(w.byContent[c], w.byContent[w.end(n)]) {
		for s := w.byContent[c]; s != w.byContent[w.end(n)]; s = w.states[s].parent {
			// A power loss cut these commits from the local log but left them in the replica. The code below
			// may overwrite them when it repairs the replica. The simulation excuses that loss.
			w.states[s].excused = true
		}
	}
	switch {
	case w.files[n.open.file].resized:
		w.fetch(n)
	case o.LogSuffices && n.log.end != 0:
		w.apply(n, w.end(n), c)
	default:
		w.copyFrom(n, c)
	}
}

// copyFrom repairs n's database file, whose current pages are c. It compares them with a good copy on another
// node or in the archive, and rewrites the pages that differ.
func (w *world) copyFrom(n *node, c content) {
	from := w.seedPosition(n)
	if from == 0 || from == n.log.end && w.entries[from].after == c {
		w.stuck(n)
		return
	}
	n.repairedTo = from
	w.apply(n, w.entries[from].after, c)
}

// apply updates a replica to another version of the database. It writes the pages that differ between the two
// versions as one WAL commit.
func (w *world) apply(n *node, to, from content) {
	w.markHealed(n)
	mask := differing(from, to)
	if l := &w.wals[n.open.wal]; l.copied == len(l.commits) && !w.rules.bareWAL {
		// Start each WAL of a replica with a copy of the database's header page. If another database later
		// replaces the file, its header will differ from that copy. lsnode can then tell that the WAL belongs
		// to the old file.
		mask |= 1
	}
	w.write(n.open.wal, commit{mask: mask, pages: to, fenced: true, own: true}, false)
}

// capture appends one entry to n's log. The entry holds the pages in which c, the file's current content,
// differs from the last logged state.
func (w *world) capture(n *node, c content) {
	end := w.end(n)
	was, is := w.byContent[end], w.byContent[c]
	at := w.endOf(n)
	e := w.newEntry(entry{parent: n.log.end, epoch: w.epoch, txid: w.entries[n.log.end].txid + 1, mask: differing(end, c), after: c, place: at})
	if !w.descendsFrom(is, was) {
		swappedWithoutWAL := n.unproven && n.unnoticedChange
		if swappedWithoutWAL || w.overwriteIsHidden(n) {
			// An operator has swapped in another database file, and lsnode has mistaken it for the original
			// plus new commits. That is a documented limitation, not a violation. Count the case in
			// w.counts.gap and end the simulation.
			w.counts.gap++
			w.over = true
			return
		}
		w.fail("something foreign enters the cluster: n%d ships %v on top of %v", n.id, c, end)
	}
	n.log.end, n.captured = e, at
	w.files[n.open.file].released = false
	w.counts.captured++
}

// builtOnBadPage models the check that package capture makes before it ships commits. It reports whether an uncaptured
// commit has modified a page that differs from the log in the main file. Fencing is such a commit, for the header page.
func (w *world) builtOnBadPage(n *node) bool {
	f, l := &w.files[n.open.file], &w.wals[n.open.wal]
	captured := walFile{commits: l.commits[:min(w.capturedUpTo(n).count, len(l.commits))]}
	for page := range pageCount {
		modified := l.newest(page) > len(captured.commits)
		readFromWAL := captured.newest(page) > l.copied
		checkpointed := slices.ContainsFunc(l.commits[len(captured.commits):max(l.copied, len(captured.commits))],
			func(c commit) bool { return c.mask&(1<<page) != 0 })
		if modified && !readFromWAL && !checkpointed && f.pages[page] != w.end(n)[page] {
			return true
		}
	}
	return false
}

// overwriteIsHidden reports whether an operator has overwritten n's file in a way that the page checksums can miss:
//   - The copy has restored a rotten page after a commit had used it.
//   - The copy has reverted pages that a checkpoint had written for uncaptured commits, and their WAL has stayed.
func (w *world) overwriteIsHidden(n *node) bool {
	f, l := &w.files[n.open.file], &w.wals[n.open.wal]
	revertedCheckpoint := l.of == none && l.copied > n.captured.count
	return f.foreign && (f.builtOnRotten || revertedCheckpoint)
}

// endOf returns the end of the WAL that the node has open.
func (w *world) endOf(n *node) walPosition {
	l := &w.wals[n.open.wal]
	p := walPosition{salt: l.salt, count: len(l.commits), file: n.open.file, boot: n.boot}
	if p.count > 0 {
		p.id = l.commits[p.count-1].id
	}
	return p
}

// The proceed method simulates the next step of a node whose file matches its log. A follower pulls from the
// primary. A candidate catches up, becomes primary or gives up.
func (w *world) proceed(n *node, o Observation) {
	switch {
	case n.role == candidate && n.log.end == w.target:
		w.promote(n, o)
	case n.role == candidate && !w.isAncestor(n.log.end, w.target):
		// A candidate must catch up to the log entry w.target before it becomes primary. This candidate cannot,
		// because its log has diverged. Set the retry counter to its limit to end the candidacy now.
		w.tries = 3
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

// follow advances a node by one log entry toward the goal. If no peer has that entry, it copies the database
// instead.
func (w *world) follow(n *node, goal int32) {
	if w.pull(n, goal) {
		return
	}
	_, c, _ := w.observe(n)
	w.copyFrom(n, c)
}

// pull copies the next missing log entry to n from another running node, and reports whether it could. The last
// argument is the entry that n is trying to catch up to.
func (w *world) pull(n *node, goal int32) bool {
	if n.log.end == 0 || n.log.end == goal || !w.isAncestor(n.log.end, goal) {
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

// markHealed records that n's database file is a valid copy of the cluster's database again. The simulation's
// checks then forget that the file was ever replaced or paired with the wrong WAL.
func (w *world) markHealed(n *node) {
	w.files[n.open.file].foreign, w.files[n.open.file].mixed, w.wals[n.open.wal].of, n.unnoticedChange = false, false, n.open.file, false
	w.files[n.open.file].rotten, w.files[n.open.file].builtOnRotten = content{}, false
}
