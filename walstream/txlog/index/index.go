package index

import (
	"iter"
	"maps"
	"slices"
	"sort"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/txlog/format"
)

// anchorEvery is how many bytes of log lie between two anchors of a database,
// so how far a reader has to scan to its position at most.
const anchorEvery = 128 << 10

// recentAnchors is how many of a database's last transactions have an anchor
// each, at least.
const recentAnchors = 64

// Index says where the transactions of each database are. It is pure memory,
// kept by the log under its lock and rebuilt at the start: from the footers of
// sealed segments, from the records of the others. Reopening must give what
// there was before; the same methods are called for both.
type Index struct {
	// Moves grows with each change of what is durable of any database.
	Moves uint64

	dbs   map[string]*State
	spans map[uint64]map[string]*format.Span // by segment
}

// State is what the log knows of one database. Its fields are there to be read.
type State struct {
	Name    string
	Base    walstream.Header   // Post is the position before the oldest transaction kept; Kind may be 0
	BaseAt  format.Location    // what lies before it does not count
	Last    walstream.Header   // of the last transaction; Kind is 0 if there is none
	End     format.Location    // after the last frame that counts
	Voids   []format.Interval  // replaced, never changed, so that readers can keep it
	Line    uint64             // changes when what was readable is no longer
	Durable walstream.Position // a finished sync has covered it
	pending walstream.Position // the sync under way does
	recent  []format.Anchor    // of the last transactions: most readers are near the end
}

// BeginSync notes that a sync covers what the database has now.
func (st *State) BeginSync() { st.pending = st.Last.Post }

// EndSync notes that the sync has succeeded. It tells whether nothing came since it began.
func (st *State) EndSync() (all bool) {
	st.Durable = st.pending
	return st.pending == st.Last.Post
}

// New returns an index without databases.
func New() *Index {
	return &Index{dbs: map[string]*State{}, spans: map[uint64]map[string]*format.Span{}}
}

// Get returns what is known of a database, nil if nothing is.
func (x *Index) Get(name string) *State { return x.dbs[name] }

// All walks over all databases, in no order.
func (x *Index) All() iter.Seq[*State] { return maps.Values(x.dbs) }

// Add takes a complete transaction: its first record is at start, its last one
// at last and ends at end.
func (x *Index) Add(h *walstream.Header, start, last, end format.Location) {
	st := x.dbs[h.Database]
	if st == nil {
		st = &State{Name: h.Database, BaseAt: start}
		st.Base.Database, st.Base.Post = h.Database, h.Pre
		st.Durable = h.Pre
		x.Moves++
		x.dbs[h.Database] = st
	}
	st.Last, st.End = *h, end
	if len(st.recent) == 2*recentAnchors {
		st.recent = append(st.recent[:0], st.recent[recentAnchors:]...)
	}
	st.recent = append(st.recent, format.Anchor{Pre: h.Pre, At: start})
	sp := x.span(last.Seg, h.Database)
	if start.Seg < last.Seg {
		sp.Straddle = *h
	}
	if n := len(sp.Anchors); n > 0 {
		prev := sp.Anchors[n-1].At
		if prev.Seg == start.Seg && start.Off-prev.Off < anchorEvery {
			return
		}
	}
	sp.Anchors = append(sp.Anchors, format.Anchor{Pre: h.Pre, At: start})
}

func (x *Index) span(seg uint64, name string) *format.Span {
	spans := x.spans[seg]
	if spans == nil {
		spans = map[string]*format.Span{}
		x.spans[seg] = spans
	}
	sp := spans[name]
	if sp == nil {
		sp = &format.Span{}
		spans[name] = sp
	}
	return sp
}

// Rebase starts a database anew after the position of h, of which no pages are
// here. Nothing before at counts any more.
func (x *Index) Rebase(h *walstream.Header, at, end format.Location) {
	x.Moves++
	st := x.dbs[h.Database]
	if st == nil {
		st = &State{Name: h.Database}
		x.dbs[h.Database] = st
	}
	x.prune(h.Database, format.Location{})
	st.Base, st.Last, st.BaseAt, st.End, st.Voids = *h, *h, at, end, nil
	st.Line++
	st.Durable, st.pending = walstream.Position{}, walstream.Position{}
}

// Void takes a void frame at the given location, which ends at end.
func (x *Index) Void(v *format.Void, at, end format.Location) {
	x.Moves++
	st := x.dbs[v.Database]
	if v.Forget {
		x.prune(v.Database, format.Location{})
		delete(x.dbs, v.Database)
		if st != nil {
			st.Line++
		}
		return
	}
	if st == nil {
		st = &State{Name: v.Database, BaseAt: at}
		x.dbs[v.Database] = st
	}
	x.prune(v.Database, v.From)
	if v.From.Before(st.BaseAt) { // what it leaves has been trimmed since
		st.Base, st.BaseAt = v.Last, at
		st.Base.Database = v.Database
	}
	st.Last, st.End = v.Last, end
	st.Voids = append(slices.Clip(st.Voids), format.Interval{From: v.From, To: at, Last: v.Last})
	st.Line++
	if v.Last.Post.Compare(st.Durable) < 0 {
		st.Durable = v.Last.Post
	}
	if v.Last.Post.Compare(st.pending) < 0 {
		st.pending = v.Last.Post
	}
}

// prune forgets the anchors of a database from a location on.
func (x *Index) prune(name string, from format.Location) {
	for _, spans := range x.spans {
		sp := spans[name]
		if sp == nil {
			continue
		}
		n := sort.Search(len(sp.Anchors), func(i int) bool { return !sp.Anchors[i].At.Before(from) })
		if sp.Anchors = sp.Anchors[:n]; n == 0 {
			delete(spans, name)
		}
	}
	if st := x.dbs[name]; st != nil {
		st.recent = slices.DeleteFunc(st.recent, func(a format.Anchor) bool { return !a.At.Before(from) })
	}
}

// DropBefore forgets all segments before seg. roster has the last headers of
// the databases as they were where seg begins.
func (x *Index) DropBefore(seg uint64, roster map[string]walstream.Header) {
	for no := range x.spans {
		if no < seg {
			delete(x.spans, no)
		}
	}
	for name, st := range x.dbs {
		if st.BaseAt.Seg >= seg {
			continue
		}
		h, in := x.BaseAfterDrop(st, seg, roster)
		st.Base, st.BaseAt = h, format.Location{Seg: in}
		st.Base.Database = name
		st.Voids = slices.DeleteFunc(slices.Clone(st.Voids), func(v format.Interval) bool { return v.To.Seg < seg })
		st.recent = slices.DeleteFunc(st.recent, func(a format.Anchor) bool { return a.At.Seg < seg })
		x.cutStraddle(name, seg)
	}
}

// BaseAfterDrop returns the header of the last transaction of which nothing
// complete is left once the segments before seg are gone, and the segment from
// which on that is so: a later one, if it ends there.
func (x *Index) BaseAfterDrop(st *State, seg uint64, roster map[string]walstream.Header) (walstream.Header, uint64) {
	edge := format.Location{Seg: seg}
	for no, spans := range x.spans {
		if sp := spans[st.Name]; no >= seg && sp != nil && sp.Anchors[0].At.Before(edge) {
			return sp.Straddle, no
		}
	}
	// A void that reaches back over the edge: the roster's is void too.
	var over *format.Interval
	for i, v := range st.Voids {
		if v.From.Before(edge) && !v.To.Before(edge) && (over == nil || v.From.Before(over.From)) {
			over = &st.Voids[i]
		}
	}
	if over != nil {
		return over.Last, seg
	}
	return roster[st.Name], seg
}

// cutStraddle forgets the anchor of a transaction whose beginning is gone.
func (x *Index) cutStraddle(name string, seg uint64) {
	for _, spans := range x.spans {
		sp := spans[name]
		if sp == nil || sp.Anchors[0].At.Seg >= seg {
			continue
		}
		if sp.Anchors = sp.Anchors[1:]; len(sp.Anchors) == 0 {
			delete(spans, name)
		}
	}
}

// Orphan takes a transaction that ends at end and whose beginning is gone.
func (x *Index) Orphan(h *walstream.Header, end format.Location) {
	st := x.dbs[h.Database]
	if st == nil {
		st = &State{Name: h.Database}
		x.dbs[h.Database] = st
	}
	st.Base, st.Last, st.End, st.BaseAt = *h, *h, end, format.Location{Seg: end.Seg}
}

// Anchor returns from where to scan for the transaction after pos, or, if
// strict, for the one that ends there. False if there is no such place: then
// nothing is kept after pos, or before it.
func (x *Index) Anchor(name string, pos walstream.Position, strict bool) (format.Location, bool) {
	limit := 1
	if strict {
		limit = 0
	}
	if st := x.dbs[name]; st != nil {
		if at, ok := anchorBefore(st.recent, pos, limit); ok {
			return at, true
		}
	}
	var best format.Location
	for _, spans := range x.spans {
		if sp := spans[name]; sp != nil {
			if at, ok := anchorBefore(sp.Anchors, pos, limit); ok && best.Before(at) {
				best = at
			}
		}
	}
	return best, best != format.Location{}
}

// anchorBefore returns the last of ascending anchors whose position compares
// with pos as less than limit.
func anchorBefore(anchors []format.Anchor, pos walstream.Position, limit int) (format.Location, bool) {
	i := sort.Search(len(anchors), func(i int) bool { return anchors[i].Pre.Compare(pos) >= limit })
	if i == 0 {
		return format.Location{}, false
	}
	return anchors[i-1].At, true
}

// LastAnchor returns the most advanced position of an anchor within a limit;
// zero if there is none.
func (x *Index) LastAnchor(name string, within func(walstream.Position) bool) walstream.Position {
	var best walstream.Position
	for _, spans := range x.spans {
		sp := spans[name]
		if sp == nil {
			continue
		}
		i := sort.Search(len(sp.Anchors), func(i int) bool { return !within(sp.Anchors[i].Pre) })
		if i > 0 && sp.Anchors[i-1].Pre.Compare(best) > 0 {
			best = sp.Anchors[i-1].Pre
		}
	}
	return best
}

// Names returns the names of all databases, sorted.
func (x *Index) Names() []string {
	names := slices.AppendSeq(make([]string, 0, len(x.dbs)), maps.Keys(x.dbs))
	slices.Sort(names)
	return names
}
