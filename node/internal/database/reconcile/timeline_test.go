package reconcile

// The model assumes that elections, leases and the timeline are correct. The cluster's own simulation tests
// those.

// entry is a logged transaction. Entries form a tree, and a log is a path between two of them.
type entry struct {
	parent int32
	epoch  int32
	txid   int32
	mask   uint8
	after  content
	place  walPosition
}

// walPosition is the point in a WAL at which an entry ends.
type walPosition struct {
	salt  int32
	count int   // number of commits up to that point
	id    int32 // ID of the last of those commits, standing in for the checksum
	file  int
	boot  int32 // Boot ID: boot/100 identifies the host, and boot%100 counts its reboots.
}

type logFile struct{ begin, end, synced int32 }

type term struct{ epoch, start int32 }

func (w *world) newEntry(e entry) int32 {
	w.entries = append(w.entries, e)
	return int32(len(w.entries) - 1)
}

// isAncestor reports whether the first entry equals the second or is one of its ancestors.
func (w *world) isAncestor(e, to int32) bool {
	for to != 0 && w.entries[to].txid > w.entries[e].txid {
		to = w.entries[to].parent
	}
	return e != 0 && e == to
}

// onTimeline reports whether an entry is consistent with the start of every later term.
func (w *world) onTimeline(e int32) bool {
	for _, t := range w.terms {
		if t.epoch > w.entries[e].epoch && !w.isAncestor(e, t.start) {
			return false
		}
	}
	return true
}

// cutOf returns the last entry of a log that is on the timeline, or 0 if there is none.
func (w *world) cutOf(l logFile) int32 {
	e := l.end
	for e != 0 && !w.onTimeline(e) {
		if e == l.begin {
			return 0
		}
		e = w.entries[e].parent
	}
	return e
}

// inLog reports whether a log contains an entry.
func (w *world) inLog(l logFile, e int32) bool {
	return e != 0 && l.end != 0 && w.isAncestor(e, l.end) && w.entries[e].txid >= w.entries[l.begin].txid
}

// next returns the child of the first entry on the path to the second.
func (w *world) next(e, to int32) int32 {
	for to != 0 && w.entries[to].parent != e {
		to = w.entries[to].parent
	}
	return to
}

// further reports whether entry a is more advanced than entry b.
func (w *world) further(a, b int32) bool {
	x, y := w.entries[a], w.entries[b]
	return x.epoch > y.epoch || x.epoch == y.epoch && x.txid > y.txid
}

// compare classifies content c against a log, and reports whether the log has all the pages in which c
// differs from its end.
func (w *world) compare(log logFile, c content) (is Content, suffices bool) {
	missing := differing(c, w.entries[log.end].after)
	switch missing {
	case 0:
		return AtLogEnd, true
	case 2, 4:
		is = FewPagesDiffer
	}
	for e := log.end; ; e = w.entries[e].parent {
		if w.entries[e].after == c {
			is = EarlierState
		}
		if e == log.begin {
			return is, missing == 0
		}
		missing &^= w.entries[e].mask
	}
}
