package index

import (
	"maps"
	"slices"

	"github.com/lsnode/lsnode/walstream/txlog/internal/format"
)

// Entries returns the contents of the footer that indexes segment seg, sorted by database name. There is one
// entry for each database in either map:
//
//   - touched: the databases that changed in the segment
//   - open: the databases with an incomplete transaction that continues in the next segment
func (x *Index) Entries(seg uint64, touched map[string]struct{}, open map[string]format.Partial) []format.Entry {
	names := slices.AppendSeq(slices.Collect(maps.Keys(touched)), maps.Keys(open))
	slices.Sort(names)
	var out []format.Entry
	for _, name := range slices.Compact(names) {
		e := format.Entry{Name: name, Open: open[name]}
		if st := x.dbs[name]; st != nil {
			e.Exists, e.Base, e.Last, e.BaseAt, e.End = true, st.Base, st.Last, st.BaseAt, st.End
			for _, v := range st.Voids {
				if v.To.Seg == seg {
					e.Voids = append(e.Voids, v)
				}
			}
		}
		if sp := x.spans[seg][name]; sp != nil {
			e.Span = *sp
		}
		out = append(out, e)
	}
	return out
}

// Load restores one database's state from a segment's footer, while the log is being opened. seg is that
// segment's number, and oldest is the lowest segment number on disk.
func (x *Index) Load(seg, oldest uint64, e *format.Entry) {
	begin := format.Location{Seg: seg}
	if !e.Exists {
		x.prune(e.Name, format.Location{})
		delete(x.dbs, e.Name)
		return
	}
	st := x.dbs[e.Name]
	if st == nil || !e.BaseAt.Before(begin) {
		x.prune(e.Name, format.Location{})
		st = &State{Name: e.Name, Base: e.Base, BaseAt: e.BaseAt}
		x.dbs[e.Name] = st
	}
	for _, v := range e.Voids {
		x.Void(&format.Void{Database: e.Name, From: v.From, Last: v.Last}, v.To, e.End)
	}
	st.Last, st.End = e.Last, e.End
	if len(e.Span.Anchors) == 0 {
		return
	}
	*x.span(seg, e.Name) = e.Span
	if e.Span.Anchors[0].At.Seg < oldest {
		st.Base, st.BaseAt = e.Span.Straddle, begin
		x.cutStraddle(e.Name, oldest)
	}
}
