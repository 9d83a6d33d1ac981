package structure

// This file infers from the passing checks which states of a database are intact.

import (
	"slices"

	"github.com/lsnode/lsnode/internal/sys/quickcheck/finding"
	"github.com/lsnode/lsnode/walstream"
)

// maxSpans limits how many spans a record retains.
const maxSpans = 8

// Span is a range of intact states, including both ends. A check has passed at To.
//
// On a busy database, To is rarely a restore point, so the advice needs earlier states too. Those are intact unless a
// repair came between. A rollback, a loaded file, VACUUM and the removal of a table all change the schema cookie, so a span
// reaches back only as far as the node has seen the same cookie, and never to before a finding was cleared.
type Span struct {
	From walstream.Position `json:"from"`
	To   walstream.Position `json:"to"`
	// IndexesCounted means that the check also compared the size of each index with its table. Earlier versions did not.
	IndexesCounted bool `json:"indexes_counted,omitempty"`
}

// Contains reports whether a restore point is in the span. Both must be on the cluster's timeline.
func (s Span) Contains(point walstream.Position) bool {
	if point.TXID == s.To.TXID {
		return point.Checksum == s.To.Checksum
	}
	return s.From.TXID <= point.TXID && point.TXID < s.To.TXID
}

// Refuting returns the spans whose checks would have detected the record's finding. The other spans may have that damage.
func (r Record) Refuting(spans []Span) []Span {
	if !finding.IsIndexCount(r.Finding) {
		return spans
	}
	return slices.DeleteFunc(slices.Clone(spans), func(s Span) bool { return !s.IndexesCounted })
}

// Observe returns the record after the node has seen the schema cookie at a position.
func (r Record) Observe(at walstream.Position, cookie uint32) Record {
	if r.CookieSince.IsZero() || cookie != r.Cookie || at.TXID < r.CookieSince.TXID {
		r.Cookie, r.CookieSince = cookie, at
	}
	return r
}

// MarkIntact returns the record with a span that ends at a passing position, which [Record.Observe] has seen.
func (r Record) MarkIntact(at walstream.Position) Record {
	spans := slices.DeleteFunc(slices.Clone(r.Intact), func(s Span) bool { return s.From == r.CookieSince })
	spans = append(spans, Span{From: r.CookieSince, To: at, IndexesCounted: true})
	r.Intact = spans[max(0, len(spans)-maxSpans):]
	return r
}
