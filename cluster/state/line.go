package state

import (
	"math"
	"slices"

	"github.com/lsnode/lsnode/walstream"
)

// Term is the tenure of one primary, from the commit of its promotion to that of the next. It is unrelated
// to Raft's terms.
type Term struct {
	Epoch uint64 `json:"epoch"`
	Node  string `json:"node"` // ID of the primary
	// Start maps each database to the position from which this term's primary continues it. That is the last
	// position before the primary's first log record, so it belongs to an earlier epoch. The zero position
	// means that the database starts empty in this term. If a database has no entry, this term does not affect
	// which of its earlier commits are valid.
	Start map[string]Position `json:"start,omitempty"`
}

// Line is the cluster's timeline: the tenures of its primaries, in ascending order of epoch. Nodes compare
// their logs with it to find commits that a failover discarded. A Line is never modified in place.
type Line struct {
	Terms []Term `json:"reigns,omitempty"`
}

// Segment is the part of a database's timeline that lies within one epoch.
type Segment struct {
	Epoch walstream.Epoch
	// From is the position from which the epoch continued the database. It is zero if the database started
	// empty, or if the history has no start position for this epoch.
	From Position
	To   walstream.TXID // the epoch's last TXID on the timeline; math.MaxUint64 in the newest segment
	// End is the full position, including the checksum, at which a later primary took over from this epoch. It
	// is zero if no later primary has done so yet.
	End Position
}

// Newest returns the epoch of the newest term, zero if there was none.
func (l Line) Newest() uint64 {
	if len(l.Terms) == 0 {
		return 0
	}
	return l.Terms[len(l.Terms)-1].Epoch
}

// Start returns the position from which the primary of the given epoch continued a database, and whether such a
// position is recorded.
func (l Line) Start(db string, epoch uint64) (Position, bool) {
	for i := len(l.Terms) - 1; i >= 0; i-- {
		if r := l.Terms[i]; r.Epoch == epoch {
			p, ok := r.Start[db]
			return p, ok
		}
	}
	return Position{}, false
}

// BranchPoint returns the position in the given epoch from which a later primary continued the database. It
// returns false if no later primary has continued from that epoch, or if a failover discarded the whole epoch.
func (l Line) BranchPoint(db string, epoch walstream.Epoch) (Position, bool) {
	for _, s := range l.Segments(db) {
		if s.Epoch == epoch && s.To != math.MaxUint64 {
			return s.End, true
		}
	}
	return Position{}, false
}

// Segments returns the surviving history of one database as one range of transactions per epoch, newest first.
// It omits an epoch whose commits were all discarded because a later primary continued from an earlier epoch.
// The result is empty if no term has a start position for the database. No position then counts as diverged.
func (l Line) Segments(db string) []Segment {
	var out []Segment
	// Walk the terms from newest to oldest. Each term's start position marks where the preceding epoch's
	// commits end, and the end variable carries it to the next iteration. The newest epoch has no end.
	end := Segment{To: math.MaxUint64}
	for i := len(l.Terms) - 1; i >= 0; i-- {
		r := l.Terms[i]
		start, ok := r.Start[db]
		epoch := walstream.Epoch(r.Epoch)
		if !ok || len(out) > 0 && epoch > end.Epoch {
			continue
		}
		if len(out) > 0 && epoch < end.Epoch {
			// The epoch from which the newer primary continued has no start position in the history, for
			// example because its term was trimmed. The database cannot be traced back further.
			break
		}
		out = append(out, Segment{Epoch: epoch, From: start, To: end.To, End: end.End})
		if start.IsZero() {
			return out
		}
		end = Segment{Epoch: start.Epoch, To: start.TXID, End: start}
	}
	if len(out) > 0 {
		out = append(out, end)
	}
	return out
}

// contains reports whether p lies within this segment's epoch and TXID range. If p is at a boundary of the
// range whose checksum is known, p must also have that checksum.
func (s Segment) contains(p Position) bool {
	switch {
	case p.Epoch != s.Epoch || p.TXID > s.To || p.TXID < s.From.TXID:
		return false
	case s.To != math.MaxUint64 && p.TXID == s.To && p.Checksum != s.End.Checksum:
		return false
	case !s.From.IsZero() && p.TXID == s.From.TXID && p.Checksum != s.From.Checksum:
		return false
	}
	return true
}

// effectiveSegments is like [Line.Segments], but also accepts the newest primary's commits before its start
// position for the database is known here. In that case it adds an open-ended segment for the newest epoch,
// unless the database has no segments at all.
//
// A primary can create a database after its promotion. Its commits can then reach another node before the
// updated timeline does. Those commits are valid: the primary writes them only after Raft has committed the
// start position, and Raft accepts that position only from the newest primary.
func (l Line) effectiveSegments(db string) []Segment {
	segments := l.Segments(db)
	if newest := walstream.Epoch(l.Newest()); len(segments) > 0 && segments[0].Epoch < newest {
		return slices.Insert(segments, 0, Segment{Epoch: newest, To: math.MaxUint64})
	}
	return segments
}

// OnLine reports whether position p is on the database's timeline, meaning that no failover has discarded it.
// Each position in a log builds on the previous one, so the result also vouches for the commits that led to p.
// The zero position is always on the timeline.
func (l Line) OnLine(db string, p Position) bool {
	segments := l.effectiveSegments(db)
	if p.IsZero() || len(segments) == 0 {
		return true
	}
	for _, s := range segments {
		if s.Epoch == p.Epoch {
			return s.contains(p)
		}
	}
	return false
}

// Lookup returns the last position in a database's log that is at or before (epoch, txid), comparing the
// epoch first. It returns false if there is none.
type Lookup func(epoch walstream.Epoch, txid walstream.TXID) (Position, bool)

// Cut returns the position to which a database's log must be truncated to remove the commits that failovers
// have discarded. The last argument is the log's final position, and the Lookup function finds earlier ones.
// The result is that final position if nothing has diverged, and zero if nothing can be retained.
func (l Line) Cut(db string, last Position, at Lookup) Position {
	segments := l.effectiveSegments(db)
	if len(segments) == 0 {
		return last
	}
	p, ok := last, !last.IsZero()
	for _, s := range segments {
		// Search backward through the log for a position within s, the surviving transactions of one epoch. If
		// p is after the end of s, move p back to that end. A different checksum there means that the
		// transaction diverged, so move to the position before it. If p is still outside s, continue with the
		// previous epoch.
		if ok && p.Compare(Position{Epoch: s.Epoch, TXID: s.To}) > 0 {
			p, ok = at(s.Epoch, s.To)
		}
		if ok && p.Epoch == s.Epoch && p.TXID == s.To && !s.contains(p) && s.To > 0 {
			p, ok = at(s.Epoch, s.To-1)
		}
		if !ok {
			return Position{}
		}
		if s.contains(p) {
			return p
		}
		if p.Epoch == s.Epoch && s.Epoch > 0 {
			p, ok = at(s.Epoch-1, math.MaxUint64)
		}
	}
	return Position{}
}
