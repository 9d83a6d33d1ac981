package reconcile

// application simulates an application's commit on its existing connection or a new one. If ends is true,
// it then disconnects.
func (w *world) application(n *node, page int, header, ends bool) bool {
	if n.app == nothing {
		switch {
		case n.at.file == held || n.second != nil:
			return false
		case n.at.file == none: // the application creates a new database
			n.at.file = w.makeFile(databaseFile{pages: w.newDatabase(), foreign: true})
			n.at.wal = w.makeWAL(n.at.file)
			n.acts++
			n.app = n.at
			return true
		case w.files[n.at.file].garbage:
			return false
		}
		if n.at.wal < 0 {
			n.at.wal = w.makeWAL(n.at.file)
		}
		n.app = n.at
	}
	p := n.app
	// the connection has an unlinked file open with the new file's WAL
	if w.wals[p.wal].of != p.file && p.file != n.at.file {
		n.app = nothing
		return false
	}
	if _, closed := w.viewOf(p); closed || w.wals[p.wal].revoked {
		n.app = nothing // the write fails; the application reconnects next time
		return false
	}
	keep := false
	for _, o := range w.nodes {
		if o.up && o.has.wal == p.wal && o.locked {
			return false // lsnode holds the write lock
		}
		keep = keep || o.up && o.role == primary && o.has.wal == p.wal && o.captured != w.endOf(o)
	}
	if w.wals[p.wal].fenced {
		w.fail("two writers: an application commits on n%d after it was fenced", n.id)
	}
	was := w.wals[p.wal].salt
	w.commit(p, page, header, keep)
	for _, o := range w.nodes {
		if o.up && o.role == primary && o.has.wal == p.wal && w.wals[p.wal].salt != was {
			o.captured = place{salt: w.wals[p.wal].salt, file: p.file, boot: o.boot}
		}
	}
	if ends {
		w.disconnect(n)
	}
	return true
}

// disconnect closes the application's connection. The last connection checkpoints and removes the WAL.
func (w *world) disconnect(n *node) bool {
	p := n.app
	n.app = nothing
	// not the last connection
	if n.up && n.has.file == p.file || n.guard && n.guarded.file == p.file || n.reader.wal == p.wal {
		return true
	}
	if w.wals[p.wal].revoked { // it can neither checkpoint nor remove the WAL
		return true
	}
	w.checkpoint(p)
	if n.at.wal == p.wal {
		n.at.wal = none
		if n.at.file != p.file { // the removed WAL now belonged to another file
			n.acts++
		}
	}
	return true
}

// stop simulates a clean shutdown: lsnode captures the last commits, fences the file and records its
// position.
func (w *world) stop(n *node) bool {
	if o, c, _ := w.observe(n); n.has != nothing && o.Path == SameFile && o.Readable && !o.DivergedTail && n.log.end != 0 {
		is := Classify(o)
		if n.role == primary && is == Ahead {
			w.capture(n, c)
			is = Equal
		}
		if n.role == primary {
			w.resign(n)
		}
		if is == Equal && (o.MaybeDirty || o.Fenced) {
			w.checkpoint(n.has)
			w.settleFile(n)
			n.rec.end = n.log.end
		}
	}
	w.die(n, false)
	return true
}

func (w *world) ends(n *node, guard bool) bool {
	w.die(n, guard)
	return true
}

// powerLoss stops the host and discards a random suffix of the unsynced log entries and WAL commits.
func (w *world) powerLoss(n *node) bool {
	w.die(n, false)
	n.app, n.reader = nothing, nothing
	n.boot++
	for n.log.end != n.log.synced && n.log.end != n.log.begin && w.pick(2) == 0 {
		n.log.end = w.entries[n.log.end].parent
	}
	if n.at.file >= 0 && n.at.wal >= 0 {
		l := &w.wals[n.at.wal]
		for len(l.commits) > l.synced && w.pick(2) == 0 {
			l.cut(len(l.commits) - 1)
		}
		w.files[n.at.file].mixed = w.files[n.at.file].mixed || w.files[n.at.file].foreign && l.copied > 0
		l.copied = 0
	}
	return true
}
