package reconcile

import "slices"

type role int

const (
	follower role = iota
	candidate
	primary
)

// record models the state record, which is the metadata that lsnode stores durably about a database file.
type record struct {
	file       int   // index in world.files of the database file that this metadata describes
	maybeDirty bool  // applications may have written to the file
	tampered   bool  // as primary, the node found changes that no application had committed
	end        int32 // end of the log at the last clean shutdown, or 0
}

// node models a host with lsnode, an application and an operator.
type node struct {
	id int

	// State on disk.
	log        logFile
	rec        record
	quarantine []content
	aside      []content
	atPath     pair // the files at the database's path

	// app holds the database file and WAL that the application has open. While the application is disconnected,
	// app has the value "nothing".
	app             pair
	reader          pair // files that a long-running reader has open
	mark            int  // Number of WAL commits that the long-running reader sees. Checkpoints stop there.
	unnoticedChange bool // an operator changed the file, and lsnode has not dealt with it yet
	// The guard flag is set between the death of lsnode and the moment when its helper process, the guard,
	// makes the database read-only.
	guard bool
	// The database file and WAL that the simulated guard process makes read-only after lsnode dies.
	guarded pair
	witness bool  // votes, but has no database
	dead    bool  // permanently down
	boot    int32 // boot ID of the host
	// corrupt is set when the primary's database file has been damaged. The simulation then runs no random
	// checkpoints, which could overwrite the damaged pages before lsnode detects them.
	corrupt bool
	// secondStep finishes an operator's two-step action. For example, it copies a backup's WAL after the
	// database file has been copied. It is nil if no such action is in progress.
	secondStep func()
	acts       int // number of external changes to the files

	// State of the lsnode process.
	up       bool
	role     role
	open     pair        // files that lsnode has open
	locked   bool        // lsnode holds SQLite's write lock on the open files
	captured walPosition // how far the primary has copied the WAL into its log
	// unproven is set while a new primary replicates changes of unknown origin in its file. Without the WAL, it
	// cannot tell whether they are application commits or come from an unrelated file that an operator swapped
	// in.
	unproven        bool
	lastQuarantined content // content most recently quarantined
	// After the node downloads a copy of the database, repairedTo identifies the last commit in that copy.
	// Otherwise it is 0. The world.step method clears the field when it next finds a database file at the path.
	// If necessary, that method also starts a new local log at the copy's last commit.
	repairedTo int32
	ready      bool
	// The number of external changes to this follower's files at the time it last caught up.
	acted int
}

func (w *world) end(n *node) content { return w.entries[n.log.end].after }

// observe inspects a node's database file, opening it if necessary. It returns the facts that [Decide] needs,
// the content that SQLite reads, and whether SQLite sees the database as read-only.
func (w *world) observe(n *node) (o Observation, c content, marked bool) {
	o = Observation{Quiescent: n.secondStep == nil, Readable: true}
	switch {
	case n.open != nothing && n.atPath != n.open && !(w.rules.trustPath && n.role == primary):
		o.Path = OtherFile
		return o, c, false
	case n.atPath.file == none && n.open == nothing:
		o.Path = NoFile
		return o, c, false
	case n.atPath.file == held:
		o.Path = Placeholder
		return o, c, false
	case n.atPath.file >= 0 && w.files[n.atPath.file].garbage:
		o.Readable = false
		return w.rules.weakenObservation(o), c, false
	case n.open == nothing && !o.Quiescent && !w.rules.noWait:
		// An operator is still replacing the files. Opening the database now would create a WAL that conflicts with
		// the one being copied.
		return o, c, false
	}
	if n.open == nothing {
		if n.atPath.wal < 0 {
			n.atPath.wal = w.makeWAL(n.atPath.file)
		}
		n.open, n.locked = n.atPath, false
	}
	if w.wals[n.open.wal].disagrees {
		o.Path = OtherFile
		return o, c, false
	}
	f := &w.files[n.open.file]
	c, marked = w.viewOf(n.open)
	o.Fenced = marked && (f.fenced || w.rules.markInWAL)
	n.locked = n.locked || o.Fenced
	o.Released, o.MatchesRecord = f.released, n.rec.file == n.open.file
	o.MaybeDirty = o.MatchesRecord && n.rec.maybeDirty
	if n.log.end == 0 {
		return w.rules.weakenObservation(o), c, marked
	}
	o.CountersPlausible = w.counters[c[0]] >= w.counters[w.end(n)[0]]
	o.Content, o.LogSuffices = w.compare(n.log, c)
	if f.resized {
		o.Content, o.LogSuffices = Differs, false
	}
	o.DivergedTail = w.cutOf(n.log) != n.log.end
	o.Promoting = n.role == candidate && n.log.end == w.target
	last := w.lastHere(n)
	o.HadFullLog = o.MatchesRecord && (n.rec.end == n.log.end || last.file == n.open.file && last.boot == n.boot)
	o.Tampered = o.MatchesRecord && n.rec.tampered
	if o.WALContinues, o.CapturedIntact = w.continues(n); o.WALContinues {
		l := &w.wals[n.open.wal]
		o.ExtraCommits = slices.ContainsFunc(l.commits[min(w.capturedUpTo(n).count, len(l.commits)):], func(c commit) bool { return !c.own })
	}
	o.OnlyReplica = n.role == candidate && w.alone(n)
	return w.rules.weakenObservation(o), c, marked
}

// This method checks whether a node's open files still match its transaction log. The first result is true if
// the open WAL is the one from which the last logged commit was read. The second result is true if, in
// addition, the main database file is undamaged.
func (w *world) continues(n *node) (continues, below bool) {
	f, l, at := &w.files[n.open.file], &w.wals[n.open.wal], w.capturedUpTo(n)
	switch {
	case at == (walPosition{}):
		return false, false
	case l.salt == at.salt && at.count <= len(l.commits) && (at.count == 0 || l.commits[at.count-1].id == at.id || w.rules.anyFrame):
	case w.rules.anySalt:
		at.count = 0
	default:
		return false, false
	}
	if w.rules.notBelow {
		return true, true
	}
	for page := range pageCount {
		want, right := w.end(n)[page], false
		for i, c := range l.commits {
			switch {
			case c.mask&(1<<page) == 0:
			// This WAL commit is not in the transaction log yet, but a checkpoint may already have copied it to
			// the main file. So a page in the main file is not damaged if it equals this commit's version.
			case i >= at.count:
				right = right || f.pages[page] == c.pages[page]
			default:
				// This WAL commit is in the transaction log. If it has been checkpointed, the main file should
				// have its version of the page. If not, the main file's version does not matter, because SQLite
				// reads the page from the WAL.
				want, right = c.pages[page], right || i >= l.copied
			}
		}
		if !right && f.pages[page] != want {
			return true, false
		}
	}
	return true, true
}

// capturedUpTo returns the WAL position up to which this node has copied commits into its log.
func (w *world) capturedUpTo(n *node) walPosition {
	if n.role == primary {
		return n.captured
	}
	return w.lastHere(n)
}

// lastHere returns the WAL position at which n's transaction log ends. The log may end with empty entries, such
// as the one that starts a new epoch. lastHere skips those that another host made, because their positions
// refer to that host's WAL.
func (w *world) lastHere(n *node) walPosition {
	e := n.log.end
	for e != n.log.begin && w.entries[e].mask == 0 && w.entries[e].place.boot/100 != n.boot/100 {
		e = w.entries[e].parent
	}
	return w.entries[e].place
}

// step performs the node's next action.
func (w *world) step(n *node) {
	n.corrupt = false
	o, c, marked := w.observe(n)
	if n.repairedTo != 0 && o.Path == SameFile {
		taken := n.repairedTo
		if n.repairedTo = 0; w.entries[taken].after == c && !w.isAncestor(taken, w.cutOf(n.log)) {
			w.tracef("n%d: its log begins anew at %d", n.id, taken)
			n.log = logFile{taken, taken, taken}
			return
		}
	}
	if n.role == primary {
		w.lead(n, o, c)
		return
	}
	a := w.rules.weakenAction(o, Decide(o))
	if n.role == follower && w.primary == none && a != CloseReplaced && a != MarkDirty && a != Fence && a != CreatePlaceholder {
		// Repairs must wait for a primary, because a follower alone cannot tell which of its commits are valid.
		return
	}
	w.traceAction(n, o, a, c)
	if a != Proceed {
		n.ready = false
	}
	switch a {
	case Proceed:
		if o.Fenced && c == w.end(n) {
			w.markHealed(n)
		}
		w.proceed(n, o)
	case CloseReplaced:
		w.closeReplaced(n)
	case CreatePlaceholder:
		n.atPath.file = held
	case Fetch:
		w.fetch(n)
	case MoveAside:
		n.aside = append(n.aside, w.files[n.atPath.file].pages)
		n.atPath, n.open = nothing, nothing
	case MarkDirty:
		if w.strayWAL(n, o, marked) {
			n.atPath.wal, n.open = none, nothing // unlink the WAL; other processes may still have it open
			return
		}
		n.rec = w.recordOf(n, true)
	case Fence:
		w.mark(n.open, true)
		n.locked = true
	case Quarantine:
		w.quarantineStep(n, o, c)
	case cut:
		w.cutLog(n)
	case Repair:
		w.repair(n, o, c)
	case MarkClean:
		w.markClean(n)
	}
}

// The lead method simulates the next action of the primary n, such as making its file writable, replicating new
// commits or stepping down. The arguments o and c are the file's observed state and current content.
func (w *world) lead(n *node, o Observation, c content) {
	if is := Classify(o); o.Path == SameFile && o.Fenced && (is == Equal || is == Ahead) {
		n.ready = false
		// Before making the file writable, note in the node's record that it is possibly dirty. These are
		// separate simulation steps, so that a crash can occur between them.
		if is == Equal && !o.MaybeDirty && !w.rules.lateRecord {
			n.rec = w.recordOf(n, true)
			n.rec.end = 0
			return
		}
		w.mark(n.open, false)
		n.locked = false
		return
	}
	a := w.rules.weakenAction(o, DecidePrimary(o, false))
	w.traceAction(n, o, a, c)
	switch a {
	case Proceed:
		n.ready = true
		w.files[n.open.file].released = false
	case Capture:
		w.capture(n, c)
	case HandOver:
		n.ready = false
		if o.LogSuffices && w.rules.repairOpen {
			w.write(n.open.wal, commit{mask: differing(c, w.end(n)), pages: w.end(n), own: true}, true)
			return
		}
		n.rec.tampered = true
		if o.LogSuffices || slices.ContainsFunc(w.nodes[:], func(f *node) bool { return f != n && f.ready && !f.witness }) {
			// Step down, so that the file becomes read-only and can be repaired. The node may be elected again.
			w.resign(n)
		} else {
			n.ready, n.corrupt = true, true
		}
	default:
		n.ready = false
		if n.atPath.file == n.open.file && n.rec.file == n.open.file {
			n.rec.tampered = true
		}
		w.resign(n)
		w.checkCommits(true) // Commits that existed only in the damaged file are allowed to be lost.
	}
}

// strayWAL reports whether the database file was replaced while the old file's WAL stayed behind. It concludes
// this in either of two cases:
//   - lsnode marked the database read-only in this WAL, which stored a copy of the database's first page there.
//     Yet no copy of that page in the WAL matches the main file.
//   - The last logged commit came from this WAL, but the main file is not the one that the node has on record.
func (w *world) strayWAL(n *node, o Observation, marked bool) bool {
	header := w.files[n.open.file].pages[0]
	own := slices.ContainsFunc(w.wals[n.open.wal].commits, func(c commit) bool { return c.mask&1 != 0 && c.pages[0] == header })
	return !w.rules.keepWAL && (marked && !own || o.WALContinues && !o.MatchesRecord)
}

// recordOf returns the metadata to store about the file that the node has open. The bool argument says whether
// applications may have written to the file.
func (w *world) recordOf(n *node, open bool) record {
	r := record{file: n.open.file, maybeDirty: open}
	if n.rec.file == n.open.file {
		r.end, r.tampered = n.rec.end, open && n.rec.tampered
	}
	return r
}

// The mark method sets or clears the database's read-only flag with a commit. If the WAL is too damaged for a
// commit, it locks all connections out instead.
//
// When setting the flag, it also writes the flag directly to the main file. That lets lsnode detect an
// overwritten main file, which lacks the flag while the WAL still has it.
func (w *world) mark(p pair, closed bool) {
	if w.wals[p.wal].disagrees {
		w.revoke(p.wal)
		return
	}
	if closed && !w.rules.markInWALAlone {
		w.files[p.file].fenced = true
	}
	c, _ := w.viewOf(p)
	w.write(p.wal, commit{mask: 1, pages: c, fenced: closed, own: true}, true)
	w.wals[p.wal].synced = len(w.wals[p.wal].commits)
}

// closeReplaced performs one step of closing a database whose file was replaced or removed, or whose WAL is
// lost or unusable.
func (w *world) closeReplaced(n *node) {
	c, closed := w.viewOf(n.open)
	switch l := &w.wals[n.open.wal]; {
	case l.disagrees && n.atPath == n.open:
		w.closeDisagreeing(n)
	case n.atPath.file != n.open.file && n.atPath.wal == n.open.wal && !w.rules.staleWAL:
		n.atPath.wal = none
	case !closed && n.atPath.file != n.open.file && !l.fenced:
		w.mark(n.open, true)
	case n.rec.maybeDirty && n.rec.file == n.open.file && n.lastQuarantined != c && !w.elsewhere(n, c) && !w.rules.dropNameless:
		n.quarantine = append(n.quarantine, c)
		n.lastQuarantined = c
	default:
		n.open = nothing
	}
}

// The elsewhere method reports whether n's database content is also available from another running node. If so,
// deleting n's file loses nothing.
func (w *world) elsewhere(n *node, c content) bool {
	is, _ := w.compare(n.log, c)
	return is >= EarlierState && w.cutOf(n.log) == n.log.end && (w.source(n) != nil || w.rules.trustDead)
}

// quarantineStep simulates the Quarantine action. It first saves a copy of the database. It then either cuts
// discarded commits from the node's log, or marks the file as having no unlogged commits. Each call performs
// one step, so that the node can crash between steps.
func (w *world) quarantineStep(n *node, o Observation, c content) {
	is := Classify(o)
	switch {
	case n.lastQuarantined != c:
		n.quarantine = append(n.quarantine, c)
		n.lastQuarantined = c
		w.counts.kept++
	case o.DivergedTail && (!o.MaybeDirty && is != Other || is == Equal || is == Ahead && o.WALContinues):
		w.cutLog(n)
	default:
		w.markClean(n)
	}
}

// markClean records that the file has no commits that the log lacks.
func (w *world) markClean(n *node) {
	n.log.synced = n.log.end
	w.wals[n.open.wal].synced = len(w.wals[n.open.wal].commits)
	n.rec = w.recordOf(n, false)
	w.files[n.open.file].released = false
}

func (w *world) cutLog(n *node) {
	n.log.end = w.cutOf(n.log)
	if n.log.end == 0 {
		n.log = logFile{}
	} else if !w.inLog(n.log, n.log.synced) {
		n.log.synced = n.log.end
	}
}
