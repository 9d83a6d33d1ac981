package reconcile

// The model assumes that elections, leases and the sequence of epochs are correct. The cluster's own simulation
// tests those.

// entry is a logged transaction. Each entry links to its predecessor, so the entries of all nodes form a
// tree, and one node's log is a path in that tree.
type entry struct {
	parent int32
	epoch  int32
	txid   int32
	mask   uint8
	after  content
	place  walPosition
}

// walPosition is the point in a WAL at which a logged transaction ends.
type walPosition struct {
	salt  int32
	count int // number of commits in the WAL up to this position
	// id identifies the last commit up to this point. It stands in for a real WAL's running checksum.
	id   int32
	file int
	boot int32 // Boot ID: boot/100 identifies the host, and boot%100 counts its reboots.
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

// onTimeline reports whether log entry e has survived every failover since it was written.
func (w *world) onTimeline(e int32) bool {
	for _, t := range w.terms {
		if t.epoch > w.entries[e].epoch && !w.isAncestor(e, t.start) {
			return false
		}
	}
	return true
}

// cutOf returns the newest entry of a node's log that is still part of the cluster's history, or 0 if there is
// none.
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

// next returns the log entry after e. History can fork at a failover, so the second argument names a later
// entry on the branch to follow.
func (w *world) next(e, to int32) int32 {
	for to != 0 && w.entries[to].parent != e {
		to = w.entries[to].parent
	}
	return to
}

// further reports whether log entry a has a higher epoch than b, or the same epoch and a higher TXID.
func (w *world) further(a, b int32) bool {
	x, y := w.entries[a], w.entries[b]
	return x.epoch > y.epoch || x.epoch == y.epoch && x.txid > y.txid
}

// compare reports how the database content c relates to a transaction log. The content can match the log's last
// commit, match an earlier commit, be slightly damaged, or be unrelated. The second result is true if the log
// has all pages needed to bring c to the last commit.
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
