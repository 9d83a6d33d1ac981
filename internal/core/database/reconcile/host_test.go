package reconcile

// The application method simulates an attempt to commit, and reports whether it succeeded. If there is no
// database file, it creates one instead.
func (w *world) application(n *node, page int, header, ends bool) bool {
	if n.app == nothing {
		switch {
		case n.atPath.file == held || n.secondStep != nil:
			return false
		case n.atPath.file == none: // the application creates a new database
			n.atPath.file = w.makeFile(databaseFile{pages: w.newDatabase(), foreign: true})
			n.atPath.wal = w.makeWAL(n.atPath.file)
			n.acts++
			n.app = n.atPath
			return true
		case w.files[n.atPath.file].garbage:
			return false
		}
		if n.atPath.wal < 0 {
			n.atPath.wal = w.makeWAL(n.atPath.file)
		}
		n.app = n.atPath
	}
	p := n.app
	// The application has mismatched files open: a database file that is no longer at the path, and a WAL that
	// does not belong to that file. Disconnect instead of committing.
	if w.wals[p.wal].of != p.file && p.file != n.atPath.file {
		n.app = nothing
		return false
	}
	if _, closed := w.viewOf(p); closed || w.wals[p.wal].revoked {
		// The application cannot commit, because lsnode has blocked writes. It disconnects, and reconnects on
		// its next attempt.
		n.app = nothing
		return false
	}
	keep := false
	for _, o := range w.nodes {
		if o.up && o.open.wal == p.wal && o.locked {
			return false // lsnode holds the write lock
		}
		keep = keep || o.up && o.role == primary && o.open.wal == p.wal && o.captured != w.endOf(o)
	}
	if w.wals[p.wal].fenced {
		w.fail("two writers: an application commits on n%d after it was fenced", n.id)
	}
	was := w.wals[p.wal].salt
	w.commit(p, page, header, keep)
	for _, o := range w.nodes {
		if o.up && o.role == primary && o.open.wal == p.wal && w.wals[p.wal].salt != was {
			o.captured = walPosition{salt: w.wals[p.wal].salt, file: p.file, boot: o.boot}
		}
	}
	if ends {
		w.disconnect(n)
	}
	return true
}

// disconnect closes the application's connection. As in SQLite, the last connection normally checkpoints and
// removes the WAL.
func (w *world) disconnect(n *node) bool {
	p := n.app
	n.app = nothing
	// lsnode, its guard process or a reader still has the files open, so the WAL stays.
	if n.up && n.open.file == p.file || n.guard && n.guarded.file == p.file || n.reader.wal == p.wal {
		return true
	}
	// With an invalidated wal-index, SQLite can neither checkpoint nor remove the WAL on close.
	if w.wals[p.wal].revoked {
		return true
	}
	w.checkpoint(p)
	if n.atPath.wal == p.wal {
		n.atPath.wal = none
		// On close, SQLite deletes the WAL by name. If the database was replaced meanwhile, that destroys the
		// new database's WAL. Count this in n.acts, the number of file changes that lsnode did not cause.
		if n.atPath.file != p.file {
			n.acts++
		}
	}
	return true
}

// stop simulates a clean shutdown. A primary first logs its last commits and makes its file read-only. If the
// file then matches the log, the node records that fact.
func (w *world) stop(n *node) bool {
	if o, c, _ := w.observe(n); n.open != nothing && o.Path == SameFile && o.Readable && !o.DivergedTail && n.log.end != 0 {
		is := Classify(o)
		if n.role == primary && is == Ahead {
			w.capture(n, c)
			is = Equal
		}
		if n.role == primary {
			w.resign(n)
		}
		if is == Equal && (o.MaybeDirty || o.Fenced) {
			w.checkpoint(n.open)
			w.markClean(n)
			n.rec.end = n.log.end
		}
	}
	w.die(n, false)
	return true
}

func (w *world) kill(n *node, guard bool) bool {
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
	if n.atPath.file >= 0 && n.atPath.wal >= 0 {
		l := &w.wals[n.atPath.wal]
		for len(l.commits) > l.synced && w.pick(2) == 0 {
			l.cut(len(l.commits) - 1)
		}
		w.files[n.atPath.file].mixed = w.files[n.atPath.file].mixed || w.files[n.atPath.file].foreign && l.copied > 0
		l.copied = 0
	}
	return true
}
