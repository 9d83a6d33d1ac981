package reconcile

// event is an external action by an operator, an application, a host or a disk.
type event struct {
	name string
	do   func(w *world, n *node) bool // returns false if the event is not possible now
}

// The constant busy is the number of entries at the start of the events slice that simulate application
// commits. The simulation picks those entries more often than the rest.
const busy = 3

var events = []event{
	{"an application commits", func(w *world, n *node) bool { return w.application(n, 1+w.pick(2), false, false) }},
	{"an application commits, and its schema", func(w *world, n *node) bool { return w.application(n, 1+w.pick(2), true, false) }},
	{"an application commits and ends", func(w *world, n *node) bool { return w.application(n, 1+w.pick(2), false, true) }},
	{"an application ends", func(w *world, n *node) bool { return n.app != nothing && w.disconnect(n) }},
	{"somebody reads and ends", func(w *world, n *node) bool {
		if n.atPath.file < 0 || n.atPath.wal < 0 || w.files[n.atPath.file].garbage || n.app != nothing {
			return false
		}
		n.app = n.atPath
		return w.disconnect(n)
	}},
	{"somebody begins to read, or ends it", func(w *world, n *node) bool {
		if n.reader != nothing {
			n.reader = nothing
			return true
		}
		if n.atPath.file < 0 || n.atPath.wal < 0 || w.files[n.atPath.file].garbage {
			return false
		}
		n.reader, n.mark = n.atPath, len(w.wals[n.atPath.wal].commits)
		return true
	}},
	{"a checkpoint", func(w *world, n *node) bool {
		return n.atPath.file >= 0 && n.atPath.wal >= 0 && !n.corrupt && w.checkpoint(n.atPath)
	}},
	{"a sync", func(w *world, n *node) bool { return n.id == 0 && w.sync() }},
	{"the archive is brought up", func(w *world, n *node) bool {
		if w.synced == 0 || w.archived == w.synced {
			return false
		}
		w.archived = w.synced
		return true
	}},
	{"a backup", func(w *world, n *node) bool {
		if n.atPath.file < 0 || n.atPath.wal < 0 || !n.ready {
			return false
		}
		w.backup, w.backupClosed = w.viewOf(n.atPath)
		return true
	}},

	{"lsnode is stopped", func(w *world, n *node) bool { return n.up && w.stop(n) }},
	{"lsnode is killed", func(w *world, n *node) bool { return n.up && w.kill(n, true) }},
	{"lsnode and its guard are killed", func(w *world, n *node) bool { return n.up && w.kill(n, false) }},
	{"the host loses power", func(w *world, n *node) bool { return w.powerLoss(n) }},
	{"lsnode is started", func(w *world, n *node) bool {
		if n.up {
			return false
		}
		w.start(n)
		return true
	}},
	{"the guard closes the file", func(w *world, n *node) bool {
		if !n.guard {
			return false
		}
		w.fenceByGuard(n)
		return true
	}},
	{"the term ends", func(w *world, n *node) bool {
		if w.primary != n.id || !n.up {
			return false
		}
		w.resign(n)
		return true
	}},

	{"the file is removed", byOperator(func(w *world, n *node) bool { return w.setPath(n, nothing) })},
	{"the file is removed without its WAL", byOperator(func(w *world, n *node) bool { return w.setPath(n, pair{none, n.atPath.wal}) })},
	{"the WAL is removed", byOperator(func(w *world, n *node) bool {
		return n.atPath.wal >= 0 && n.app == nothing && w.setPath(n, pair{n.atPath.file, none})
	})},
	{"a file is moved over", byOperator(func(w *world, n *node) bool { return w.setPath(n, pair{w.other(), none}) })},
	{"a file is moved over, and the WAL left", byOperator((*world).moveOverKeepingWAL)},
	{"cp over it, after the application has ended", byOperator(func(w *world, n *node) bool {
		if n.app != nothing || n.atPath.file < 0 {
			return false
		}
		if n.atPath.wal >= 0 {
			w.checkpoint(n.atPath)
			if n.open == nothing && n.reader == nothing {
				n.atPath.wal = none
			}
		}
		return w.copyOver(n, w.copied(), pageCount)
	})},
	{"cp over it in two steps", byOperator(func(w *world, n *node) bool {
		if n.app != nothing || n.atPath.file < 0 || w.primary == n.id {
			return false
		}
		from := w.copied()
		n.secondStep = func() { w.copyOver(n, from, pageCount) }
		return w.copyOver(n, from, pageCount-1)
	})},
	{"a backup and its WAL are put back", byOperator((*world).restoreBackup)},
	{"the second step", func(w *world, n *node) bool { return n.finishSecondStep() }},
	{"lsnode release", byOperator((*world).release)},
	{"a page rots", byOperator(func(w *world, n *node) bool {
		if n.atPath.file < 0 || n.app != nothing || w.files[n.atPath.file].released || !w.atRest(n) || n.open != nothing && n.open != n.atPath {
			return false
		}
		f, page, image := &w.files[n.atPath.file], 1+w.pick(2), w.newImage()
		f.pages[page], f.rotten[page] = image, image
		n.corrupt = w.primary == n.id
		return true
	})},
}

// finishSecondStep completes an operator's two-step action, and reports whether there was one. The step is a new change,
// because lsnode may already have dealt with the first step.
func (n *node) finishSecondStep() bool {
	if n.secondStep == nil {
		return false
	}
	n.secondStep()
	n.secondStep, n.unnoticedChange = nil, true
	n.acts++
	return true
}

// atRest reports whether node n is in a steady state. Its database must match its transaction log, and n must
// either hold a read-only replica or be a running primary.
//
// The simulation corrupts pages only in this state. At other times, lsnode could not tell corruption from an
// application's write.
func (w *world) atRest(n *node) bool {
	c, closed := w.viewOf(n.atPath)
	return n.log.end != 0 && c == w.end(n) && (closed && !n.rec.maybeDirty || n.up && n.role == primary)
}

// byOperator wraps a simulated operator mistake or disk fault, and skips it if the cluster could not be
// expected to recover. Two other nodes must have intact data. One is enough if the third node is a witness,
// which votes but stores no data.
func byOperator(do func(w *world, n *node) bool) func(w *world, n *node) bool {
	return func(w *world, n *node) bool {
		whole := 0
		for _, o := range w.nodes {
			if o != n && w.intact(o) && (w.synced == 0 || w.isAncestor(w.synced, o.log.end)) {
				whole++
			}
		}
		if n.secondStep != nil || 2*whole <= len(w.nodes) && !(w.nodes[2].witness && whole == 1) || !do(w, n) {
			return false
		}
		n.acts++
		n.unnoticedChange = true
		return true
	}
}

// other creates a file with which an operator replaces a node's database, and returns its index. The file is
// chosen at random: a backup, a modified backup, garbage or an unrelated database.
func (w *world) other() int {
	switch kind := w.pick(4); {
	// The operator restores the simulation's most recent backup, exactly as it was taken.
	case kind == 0 && w.backup != (content{}):
		return w.makeFile(databaseFile{pages: w.backup, fenced: w.backupClosed, foreign: true})
	// The operator restores a backup that has since been modified. Sometimes its header has lsnode's read-only
	// flag.
	case kind == 1 && w.backup != (content{}):
		to := w.backup
		to[1] = w.newImage()
		w.newState(w.byContent[w.backup], to, true)
		return w.makeFile(databaseFile{pages: to, foreign: true, fenced: w.pick(3) == 0})
	case kind == 2:
		return w.makeFile(databaseFile{garbage: true, foreign: true})
	}
	return w.makeFile(databaseFile{pages: w.newDatabase(), foreign: true, resized: w.pick(3) == 0})
}

// The copied method returns a random file for a simulated operator to copy over the database. The file is
// writable, unless it is an unmodified backup of a read-only database.
func (w *world) copied() databaseFile {
	from := w.files[w.other()]
	from.fenced = from.fenced && from.pages == w.backup
	return from
}

func (w *world) setPath(n *node, p pair) bool {
	if n.atPath == p {
		return false
	}
	n.atPath = p
	return true
}

// moveOverKeepingWAL simulates mv replacing the database file, but not its WAL.
//
// A node that has not opened the old files must judge that WAL by its version of the header page. If that version is
// writable or equals the new file's, the WAL could belong to the new file, as a backup's does. The pages that it hides may
// then be lost.
func (w *world) moveOverKeepingWAL(n *node) bool {
	if n.atPath.wal < 0 {
		return false
	}
	moved := pair{w.other(), n.atPath.wal}
	pages, l := w.files[moved.file].pages, &w.wals[moved.wal]
	if newest := l.newest(0); newest > 0 && n.open == nothing {
		if header := l.commits[newest-1]; !header.fenced || header.pages[0] == pages[0] {
			w.excuseHidden(pages)
		}
	}
	return w.setPath(n, moved)
}

// copyOver simulates cp writing another file over the node's database file. It copies only the first count
// pages, and reports whether the copy took place.
func (w *world) copyOver(n *node, from databaseFile, count int) bool {
	if n.atPath.file < 0 {
		return false
	}
	f := &w.files[n.atPath.file]
	if f.fenced == from.fenced && !f.garbage && f.pages == from.pages {
		return false
	}
	if n.atPath.wal >= 0 && w.wals[n.atPath.wal].copied < len(w.wals[n.atPath.wal].commits) && f.pages != from.pages {
		// The database file is being overwritten, but its old WAL stays, so SQLite will mix that WAL's commits
		// with the new content. Record that the WAL no longer belongs to any file.
		w.wals[n.atPath.wal].of = none
		w.excuseHidden(from.pages)
	}
	copy(f.pages[:count], from.pages[:count])
	f.fenced, f.garbage, f.resized, f.foreign = from.fenced, from.garbage, from.resized, true
	n.corrupt = w.primary == n.id
	return true
}

// restoreBackup simulates an operator who restores a backup whose last commit is in its WAL. The database file
// appears now, and the WAL in a later step.
func (w *world) restoreBackup(n *node) bool {
	if n.app != nothing || w.backup == (content{}) {
		return false
	}
	to := w.backup
	to[1] = w.newImage()
	later := w.newState(w.byContent[w.backup], to, true)
	file := w.makeFile(databaseFile{pages: w.backup, foreign: true})
	n.secondStep = func() {
		if n.atPath.file != file {
			return
		}
		// The operator is restoring a backup to the database's path. The main file is in place, and the WAL
		// with the backup's last commit follows now. If lsnode opened the database in between, SQLite is
		// already using another WAL and misses that commit.
		if n.atPath.wal >= 0 && n.open == n.atPath {
			w.states[later].excused = true
			w.fail("a backup's WAL is not seen: n%d has opened the first file", n.id)
			return
		}
		n.atPath.wal = w.makeWAL(file, commit{id: 1, mask: 2, pages: to})
	}
	return w.setPath(n, pair{file, none})
}

// release simulates "lsnode release".
func (w *world) release(n *node) bool {
	if n.up || n.atPath.file < 0 || w.files[n.atPath.file].garbage || n.guard || n.reader != nothing {
		return false
	}
	if n.atPath.wal < 0 {
		n.atPath.wal = w.makeWAL(n.atPath.file)
	}
	if c, closed := w.viewOf(n.atPath); !closed || n.log.end != 0 && !w.descendsFrom(w.byContent[c], w.byContent[w.end(n)]) {
		return false
	}
	w.files[n.atPath.file].released = true
	w.mark(n.atPath, false)
	w.checkpoint(n.atPath)
	n.atPath.wal = none
	return true
}
