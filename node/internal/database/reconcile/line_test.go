package reconcile

// Elections, leases and the line of history are taken as right: package sim of cluster tries them.

// entry is a transaction in logs. A log is the way from one entry back to another.
type entry struct {
	parent int32
	epoch  int32
	txid   int32
	mask   uint8
	after  content
	place  place
}

// place is where in a WAL an entry ends.
type place struct {
	salt  int32
	count int   // of commits before it
	id    int32 // of the last of them: its checksum
	file  int
	boot  int32 // of which host, and in which life of that
}

type logFile struct{ begin, end, synced int32 }

type term struct{ epoch, start int32 }

func (w *world) newEntry(e entry) int32 {
	w.entries = append(w.entries, e)
	return int32(len(w.entries) - 1)
}

// within tells whether an entry leads to another one, or is it.
func (w *world) within(e, to int32) bool {
	for to != 0 && w.entries[to].txid > w.entries[e].txid {
		to = w.entries[to].parent
	}
	return e != 0 && e == to
}

// onLine tells whether an entry is part of the cluster's history as far as it has gone.
func (w *world) onLine(e int32) bool {
	for _, t := range w.terms {
		if t.epoch > w.entries[e].epoch && !w.within(e, t.start) {
			return false
		}
	}
	return true
}

// cutOf returns up to where a log is on the line; 0: nowhere.
func (w *world) cutOf(l logFile) int32 {
	e := l.end
	for e != 0 && !w.onLine(e) {
		if e == l.begin {
			return 0
		}
		e = w.entries[e].parent
	}
	return e
}

// inLog tells whether a log has an entry.
func (w *world) inLog(l logFile, e int32) bool {
	return e != 0 && l.end != 0 && w.within(e, l.end) && w.entries[e].txid >= w.entries[l.begin].txid
}

// next returns the entry after one on the way to another.
func (w *world) next(e, to int32) int32 {
	for to != 0 && w.entries[to].parent != e {
		to = w.entries[to].parent
	}
	return to
}

// further tells whether one entry is more advanced than another.
func (w *world) further(a, b int32) bool {
	x, y := w.entries[a], w.entries[b]
	return x.epoch > y.epoch || x.epoch == y.epoch && x.txid > y.txid
}

// compare says where in a log a content is, and whether the log has the pages that differ from its end.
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
