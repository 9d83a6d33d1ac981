package reconcile

import "slices"

// elect makes a running node campaign if there is neither a primary nor a candidate, and a quorum is up.
func (w *world) elect() {
	if w.primary != none {
		if w.nodes[w.primary].up {
			return
		}
		w.primary = none
	}
	if w.candidate != none && w.nodes[w.candidate].up {
		return
	}
	w.candidate = none
	var up []*node
	for i := range w.nodes {
		if n := w.nodes[(w.turn+i)%len(w.nodes)]; n.up {
			up = append(up, n)
		}
	}
	if 2*len(up) <= len(w.nodes) {
		return
	}
	up = slices.DeleteFunc(up, func(n *node) bool { return n.witness })
	w.turn = (up[0].id + 1) % len(w.nodes)
	// When a primary dies, its guard process may survive and make the database read-only. A real guard does so
	// before the lease expires, and an election waits for that expiry. So run the simulated guards before the
	// election.
	for _, n := range w.nodes {
		w.fenceByGuard(n)
	}
	w.target = 0
	for _, n := range up {
		n.log.synced = n.log.end
		if cut := w.cutOf(n.log); cut != 0 && (w.target == 0 || w.further(cut, w.target)) {
			w.target = cut
		}
	}
	if w.target == 0 {
		return
	}
	up[0].role, up[0].ready, w.candidate, w.tries = candidate, false, up[0].id, 0
	w.tracef("n%d stands, to begin after %d", up[0].id, w.target)
}

// The stuck method counts a candidate's failure to catch up. The fourth failure ends the candidacy.
func (w *world) stuck(n *node) {
	if n.role != candidate {
		return
	}
	if w.tries++; w.tries > 3 {
		w.tracef("n%d can't lead", n.id)
		n.role, w.candidate = follower, none
	}
}

// promote makes the node primary in a new epoch. Any unlogged application commits in its file are logged as one
// transaction.
func (w *world) promote(n *node, o Observation) {
	if w.synced != 0 && !w.isAncestor(w.synced, n.log.end) {
		w.fail("a synced commit is lost: n%d leads from %d, without %d", n.id, n.log.end, w.synced)
	}
	w.epoch++
	w.terms = append(w.terms, term{w.epoch, n.log.end})
	// This failover may discard a commit that survives only in a damaged file. Such a commit cannot be
	// recovered. That loss is not lsnode's fault, so do not fail the simulation for it.
	w.checkCommits(true)
	tainted := o.WALContinues && !w.rules.anyBase && w.builtOnBadPage(n)
	last := w.entries[n.log.end]
	// No application can write yet, so this WAL position is a stable starting point for the new epoch.
	at := w.endOf(n)
	n.log.end = w.newEntry(entry{parent: n.log.end, epoch: w.epoch, txid: last.txid + 1, after: last.after, place: at})
	n.role, n.captured = primary, at
	w.primary, w.candidate = n.id, none
	w.counts.terms++
	w.tracef("n%d leads epoch %d", n.id, w.epoch)
	if Classify(o) == Equal {
		n.rec.tampered = false
	}
	if c, _ := w.viewOf(n.open); c != last.after && Classify(o) == Ahead && !tainted {
		n.unproven = !o.WALContinues
		w.capture(n, c)
		n.unproven = false
	}
}

// sync simulates a client's request to make the primary's commits durable on a quorum, and reports whether it
// succeeded.
func (w *world) sync() bool {
	if w.primary == none || !w.nodes[w.primary].up {
		return false
	}
	p := w.nodes[w.primary]
	if o, _, _ := w.observe(p); o.Path != SameFile || Classify(o) != Equal {
		return false
	}
	for _, f := range w.nodes {
		if f != p && f.up && f.role == follower && f.log.end == p.log.end {
			p.log.synced, f.log.synced = p.log.end, f.log.end
			w.synced = p.log.end
			w.counts.synced++
			return true
		}
	}
	return false
}

// fenceByGuard simulates the guard process, which makes the database read-only once after lsnode has died.
func (w *world) fenceByGuard(n *node) {
	if !n.guard {
		return
	}
	n.guard = false
	if n.atPath == n.guarded {
		if _, closed := w.viewOf(n.atPath); !closed {
			w.mark(n.atPath, true)
		}
	}
}

func (w *world) start(n *node) {
	n.up, n.role, n.open, n.lastQuarantined, n.repairedTo, n.captured, n.guard, n.ready = true, follower, nothing, content{}, 0, walPosition{}, false, false
}

// The die method simulates the death of the node's lsnode process. Set "guard" to let the guard survive. The
// guard is a helper process that makes a dead primary's database read-only.
func (w *world) die(n *node, guard bool) {
	n.guard = guard && n.open != nothing && n.role == primary && (n.rec.maybeDirty && n.rec.file == n.open.file || w.rules.closeAny)
	n.guarded = n.open
	n.up, n.role, n.ready, n.open = false, follower, false, nothing
	if w.primary == n.id {
		w.primary = none
	}
	if w.candidate == n.id {
		w.candidate = none
	}
}

// resign ends the node's term as primary.
func (w *world) resign(n *node) {
	w.primary, n.role, n.ready = none, follower, false
	if n.open == nothing {
		return
	}
	if n.atPath.file != n.open.file && n.atPath.wal == n.open.wal && !w.rules.staleWAL {
		n.atPath.wal = none
	}
	if n.rec.maybeDirty && n.rec.file == n.open.file || w.rules.closeAny {
		w.mark(n.open, true)
	}
}
