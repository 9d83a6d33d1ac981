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
	// Start maps each database to the position from which the term continues. That is the last position before
	// the term's epoch record, so it belongs to an earlier epoch. The zero position means that the database
	// starts from scratch in this term. A missing database was not started in this term, and its timeline is
	// unchanged.
	Start map[string]Position `json:"start,omitempty"`
}

// Line is the cluster's timeline: the terms in ascending order of epoch. It is sent between nodes and
// compared with their logs, and is never modified in place.
type Line struct {
	Terms []Term `json:"reigns,omitempty"`
}

// Segment is the part of a database's timeline that lies within one epoch.
type Segment struct {
	Epoch walstream.Epoch
	// position from which the epoch continued; zero if the database started empty or the epoch's term is no
	// longer retained
	From Position
	To   walstream.TXID // the epoch's last TXID on the timeline; math.MaxUint64 in the newest segment
	// End is the position at To, including its checksum. It is zero in the newest segment, which has no end
	// yet.
	End Position
}

// Newest returns the epoch of the newest term, zero if there was none.
func (l Line) Newest() uint64 {
	if len(l.Terms) == 0 {
		return 0
	}
	return l.Terms[len(l.Terms)-1].Epoch
}

// Start returns the start position of a database in the term of epoch, and whether there is one.
func (l Line) Start(db string, epoch uint64) (Position, bool) {
	for i := len(l.Terms) - 1; i >= 0; i-- {
		if r := l.Terms[i]; r.Epoch == epoch {
			p, ok := r.Start[db]
			return p, ok
		}
	}
	return Position{}, false
}

// BranchPoint returns the last position of epoch that is on the database's timeline, from which a later
// primary continued. It returns false if the epoch is not on the timeline or no later primary has continued
// from it.
func (l Line) BranchPoint(db string, epoch walstream.Epoch) (Position, bool) {
	for _, s := range l.Segments(db) {
		if s.Epoch == epoch && s.To != math.MaxUint64 {
			return s.End, true
		}
	}
	return Position{}, false
}

// Segments returns the timeline of one database, newest segment first. If no primary has started the
// database, the result is empty and no position counts as diverged. A primary's epoch has no segment if a
// later primary continued from an earlier epoch, discarding its commits.
func (l Line) Segments(db string) []Segment {
	var out []Segment
	end := Segment{To: math.MaxUint64} // where the next older segment ends; the newest one has no end
	for i := len(l.Terms) - 1; i >= 0; i-- {
		r := l.Terms[i]
		start, ok := r.Start[db]
		epoch := walstream.Epoch(r.Epoch)
		if !ok || len(out) > 0 && epoch > end.Epoch {
			continue
		}
		if len(out) > 0 && epoch < end.Epoch {
			break // the term from which the last segment continued is no longer in the history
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

// contains reports whether p lies within the segment. At either end, the checksum must match as well.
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

// effectiveSegments returns the database's segments. If there are any, but the newest term has no start
// position for the database, it adds an open-ended segment for that term.
//
// The extra segment is needed because a primary can start a database after its promotion. Its commits can
// then reach a follower or a candidate before the updated timeline does. Those commits are valid: the primary
// writes them only after Raft has committed the start, which is possible only while its term is the newest.
func (l Line) effectiveSegments(db string) []Segment {
	segments := l.Segments(db)
	if newest := walstream.Epoch(l.Newest()); len(segments) > 0 && segments[0].Epoch < newest {
		return slices.Insert(segments, 0, Segment{Epoch: newest, To: math.MaxUint64})
	}
	return segments
}

// OnLine reports whether a log that ends at p is on the timeline. A log is a chain, so all its earlier
// positions are then on the timeline too. The zero position is always on the timeline.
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

// Cut returns the position to which a database's log must be truncated: its last position that is on the
// timeline. That is the log's end if nothing has diverged, and zero if nothing can be retained. Cut calls
// the Lookup function only to step back from diverged positions.
func (l Line) Cut(db string, last Position, at Lookup) Position {
	segments := l.effectiveSegments(db)
	if len(segments) == 0 {
		return last
	}
	p, ok := last, !last.IsZero()
	for _, s := range segments {
		// If p is past the segment, step back to the segment's end. If the checksum differs there, step back once
		// more. If p is still not in the segment, move on to the previous epoch.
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
