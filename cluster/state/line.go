package state

import (
	"math"
	"slices"

	"github.com/lsnode/lsnode/walstream"
)

// Term is the period during which one node is primary. It starts with that node's promotion and ends with the
// next promotion. It is unrelated to Raft's terms.
type Term struct {
	Epoch uint64 `json:"epoch"`
	Node  string `json:"node"` // ID of the primary
	// Start maps each database to the last commit that this primary inherited. Any commit that a previous
	// primary made after that position is discarded.
	//
	// A zero position means that the database starts out empty, so nothing is inherited. A missing entry
	// discards nothing.
	Start map[string]Position `json:"start,omitempty"`
}

// Timeline is the cluster's timeline: the [Term] of each primary, in ascending order of epoch. Nodes compare their
// logs with it to find commits that a failover discarded. A Timeline is never modified in place.
type Timeline struct {
	Terms []Term `json:"reigns,omitempty"`
	// Deleted is State.Deleted. It is too large for the messages of an election, and the candidate applies its own.
	Deleted map[string]Position `json:"-"`
}

// Segment is the part of a database's timeline that lies within one epoch.
type Segment struct {
	Epoch walstream.Epoch
	// From is the database's position just before this epoch's first commit. It is zero if the database started
	// out empty, or if the position is unknown.
	From Position
	To   walstream.TXID // the epoch's last TXID on the timeline; math.MaxUint64 in the newest segment
	// End is the position, including the checksum, of this epoch's last commit on the timeline. A later primary
	// continued from there. End is zero if no later primary has done so yet.
	End Position
}

// Newest returns the epoch of the most recent primary, or zero if there has been none.
func (l Timeline) Newest() uint64 {
	if len(l.Terms) == 0 {
		return 0
	}
	return l.Terms[len(l.Terms)-1].Epoch
}

// Start returns the position that a database had when the primary of the given epoch took over. It returns
// false if no such position is recorded.
func (l Timeline) Start(db string, epoch uint64) (Position, bool) {
	for i := len(l.Terms) - 1; i >= 0; i-- {
		if r := l.Terms[i]; r.Epoch == epoch {
			p, ok := r.Start[db]
			return p, ok
		}
	}
	return Position{}, false
}

// BranchPoint returns the database's last surviving position in the given epoch, which is where a later primary
// took over. It returns false if no later primary has taken over from that epoch, or if a failover discarded
// the whole epoch.
func (l Timeline) BranchPoint(db string, epoch walstream.Epoch) (Position, bool) {
	for _, s := range l.Segments(db) {
		if s.Epoch == epoch && s.To != math.MaxUint64 {
			return s.End, true
		}
	}
	return Position{}, false
}

// Segments returns the commits of a database that have survived all failovers, as one range of transactions per
// epoch, newest first. Epochs that were discarded entirely are omitted. An empty result means that nothing is
// recorded about the database, and callers then accept any position as valid.
func (l Timeline) Segments(db string) []Segment {
	var out []Segment
	// Walk back through the primaries, newest first. The position at which each one took over marks the end of
	// its predecessor's surviving commits. The newest primary's range has no end yet.
	end := Segment{To: math.MaxUint64}
	for i := len(l.Terms) - 1; i >= 0; i-- {
		r := l.Terms[i]
		start, ok := r.Start[db]
		epoch := walstream.Epoch(r.Epoch)
		if !ok || len(out) > 0 && epoch > end.Epoch {
			continue
		}
		if len(out) > 0 && epoch < end.Epoch {
			// This loop walks back through past primaries. Next it needs the position at which the primary of
			// epoch end.Epoch took over this database. That position is missing, perhaps because old entries
			// were trimmed, so stop here.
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

// contains reports whether p lies within this segment's epoch and TXID range. At either end of the range, p
// must also match the segment's checksum for that end, if one is known.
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

// effectiveSegments returns the ranges of a database's commits that no failover has discarded. Unlike
// [Timeline.Segments], it accepts the newest primary's commits even if that primary's starting position is not
// recorded yet.
//
// A primary records that position through Raft before it writes, and Raft accepts the record only from the
// newest primary. The commits are therefore valid even if they reach this node before the record does.
func (l Timeline) effectiveSegments(db string) []Segment {
	segments := l.Segments(db)
	if newest := walstream.Epoch(l.Newest()); len(segments) > 0 && segments[0].Epoch < newest {
		return slices.Insert(segments, 0, Segment{Epoch: newest, To: math.MaxUint64})
	}
	return segments
}

// The Contains method reports whether position p lies on the database's timeline. That is the case if no failover
// has discarded the commit at p or the commits leading up to it, and its database was not deleted. The result is always true for the zero
// position.
func (l Timeline) Contains(db string, p Position) bool {
	if l.IsDeleted(db, p) {
		return false
	}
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

// trimmed reports whether p is older than the retained part of a database's timeline. Commands accept such a position.
// Their proposer has checked it against its own history, of which other versions retain more, and all nodes must agree
// on the outcome.
func (l Timeline) trimmed(db string, p Position) bool {
	segments := l.Segments(db)
	if len(segments) == 0 || p.IsZero() || l.IsDeleted(db, p) {
		return false
	}
	oldest := segments[len(segments)-1].Epoch
	_, complete := l.Start(db, uint64(oldest))
	return !complete && p.Epoch < oldest
}

// Lookup returns the last position in a database's log that is at or before (epoch, txid), comparing the
// epoch first. It returns false if there is none.
type Lookup func(epoch walstream.Epoch, txid walstream.TXID) (Position, bool)

// Cut returns the position to which a node must truncate a database's log, in order to remove the commits that
// failovers have discarded. The caller passes the log's end position, and a function that looks up earlier
// positions. Cut returns the end position if the whole log is valid, and zero if none of it can be kept.
func (l Timeline) Cut(db string, last Position, at Lookup) Position {
	if l.IsDeleted(db, last) {
		return Position{}
	}
	segments := l.effectiveSegments(db)
	if len(segments) == 0 {
		return last
	}
	p, ok := last, !last.IsZero()
	for _, s := range segments {
		// The variable s holds the range of one epoch's commits that survived all failovers. Look for the log's
		// newest commit in that range. If there is none, try the next older epoch. A commit with the right TXID
		// but the wrong checksum does not count.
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
