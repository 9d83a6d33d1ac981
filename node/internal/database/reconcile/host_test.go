package reconcile

// application commits, over the connection that it has or a new one.
func (w *world) application(n *node, page int, header, ends bool) bool {
	if n.app == nothing {
		switch {
		case n.at.file == held || n.second != nil:
			return false
		case n.at.file == none: // it makes its tables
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
	if w.wals[p.wal].of != p.file && p.file != n.at.file { // it has a file open that has lost its name, and the WAL of the new one
		n.app = nothing
		return false
	}
	if _, closed := w.viewOf(p); closed || w.wals[p.wal].revoked {
		n.app = nothing // it connects again
		return false
	}
	keep := false
	for _, o := range w.nodes {
		if o.up && o.has.wal == p.wal && o.locked {
			return false // lsnode has the write lock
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

// disconnect closes the application's connection. The last one copies the WAL and removes it.
func (w *world) disconnect(n *node) bool {
	p := n.app
	n.app = nothing
	if n.up && n.has.file == p.file || n.guard && n.guarded.file == p.file || n.reader.wal == p.wal { // it was not the last one
		return true
	}
	if w.wals[p.wal].revoked { // it can neither checkpoint nor remove the WAL
		return true
	}
	w.checkpoint(p)
	if n.at.wal == p.wal {
		n.at.wal = none
		if n.at.file != p.file { // of another file by now
			n.acts++
		}
	}
	return true
}

// stop ends lsnode in order: the last commits are captured, and the file is closed with that recorded.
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

// powerLoss leaves at least what was synced.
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
