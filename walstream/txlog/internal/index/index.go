package index

import (
	"iter"
	"maps"
	"slices"
	"sort"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/txlog/internal/format"
)

// anchorEvery is the minimum distance in bytes between two anchors of a database in a segment's sparse index.
// An anchor records where a transaction starts. The distance limits how far a reader scans to reach a
// transaction.
const anchorEvery = 128 << 10

// recentAnchors sizes State.recent, a list of the log locations of a database's latest transactions. When the
// list reaches 2*recentAnchors entries, its older half is dropped. Of older transactions, only a sample is
// indexed.
const recentAnchors = 64

// Index locates the transactions of each database. It lives in memory and is guarded by the log's lock. When
// the log is opened, the index is rebuilt from the summary (footer) at the end of each full segment. Segments
// without a footer are scanned. The scan uses the same Index methods as appending does, so that it reproduces
// the previous state.
type Index struct {
	// Moves is incremented whenever the durable position of any database may have changed.
	Moves uint64

	dbs   map[string]*State
	spans map[uint64]map[string]*format.Span // keyed by segment number, then by database name
}

// State is the index's record of one database. Other packages must treat its fields as read-only.
type State struct {
	Name string
	// The Base field marks where the database's retained log starts: the oldest retained transaction begins at
	// the position Base.Post. Base is the header of the log entry that ended at that position. If Base.Kind is
	// 0, only the position is known.
	Base   walstream.Header
	BaseAt format.Location // the database's records before this location are ignored
	// Last is the header of the database's newest log entry. Last.Kind is 0 if there is none.
	Last  walstream.Header
	End   format.Location   // end of the last frame that changed the database's log
	Voids []format.Interval // ranges of discarded records; copy-on-write, so readers can retain the slice
	// Rewrites is a counter that increases whenever the database's history is rewritten: when its log is rewound,
	// removed or reset to a new starting position. A reader compares it with an earlier value to detect that
	// transactions were discarded while it was reading.
	Rewrites uint64
	Durable  walstream.Position // the database's log is on disk up to this position
	pending  walstream.Position // becomes Durable when the sync in progress completes
	// recent holds the location of each of the latest transactions. Most readers start near the end of the
	// log, and can use it instead of scanning.
	recent []format.Anchor
}

// BeginSync records that a sync covering the database's current position has started.
func (st *State) BeginSync() { st.pending = st.Last.Post }

// EndSync records that the sync has succeeded. It reports whether the database's last position is now
// durable.
func (st *State) EndSync() (all bool) {
	st.Durable = st.pending
	return st.pending == st.Last.Post
}

// New returns an empty index.
func New() *Index {
	return &Index{dbs: map[string]*State{}, spans: map[uint64]map[string]*format.Span{}}
}

// Get returns the state of the named database, or nil if it is unknown.
func (x *Index) Get(name string) *State { return x.dbs[name] }

// All iterates over all databases in unspecified order.
func (x *Index) All() iter.Seq[*State] { return maps.Values(x.dbs) }

// Add indexes a complete transaction. The start argument is the location of its first record. The last and end
// arguments are where its final record begins and ends.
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

// Rebase forgets a database's history and starts its log afresh at the position h.Post. The last two arguments
// say where h itself is stored in the log.
func (x *Index) Rebase(h *walstream.Header, at, end format.Location) {
	x.Moves++
	st := x.dbs[h.Database]
	if st == nil {
		st = &State{Name: h.Database}
		x.dbs[h.Database] = st
	}
	x.prune(h.Database, format.Location{})
	st.Base, st.Last, st.BaseAt, st.End, st.Voids = *h, *h, at, end, nil
	st.Rewrites++
	st.Durable, st.pending = walstream.Position{}, walstream.Position{}
}

// Void applies a log entry that discards a database's newest transactions, or all of them if v.Forget is set.
// The last two arguments say where that entry is stored in the log.
func (x *Index) Void(v *format.Void, at, end format.Location) {
	x.Moves++
	st := x.dbs[v.Database]
	if v.Forget {
		x.prune(v.Database, format.Location{})
		delete(x.dbs, v.Database)
		if st != nil {
			st.Rewrites++
		}
		return
	}
	if st == nil {
		st = &State{Name: v.Database, BaseAt: at}
		x.dbs[v.Database] = st
	}
	x.prune(v.Database, v.From)
	// The log is being rewound to a point before its oldest remaining transaction. That point becomes the new
	// start of the database's log.
	if v.From.Before(st.BaseAt) {
		st.Base, st.BaseAt = v.Last, at
		st.Base.Database = v.Database
	}
	st.Last, st.End = v.Last, end
	st.Voids = append(slices.Clip(st.Voids), format.Interval{From: v.From, To: at, Last: v.Last})
	st.Rewrites++
	if v.Last.Post.Compare(st.Durable) < 0 {
		st.Durable = v.Last.Post
	}
	if v.Last.Post.Compare(st.pending) < 0 {
		st.pending = v.Last.Post
	}
}

// prune removes the index entries of the database's transactions that start at or after the given location.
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

// DropBefore removes all segments before seg from the index. Each database's log then starts after its last
// deleted transaction. The roster argument supplies those new starting points: it maps each database to the
// header of its last transaction before seg.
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

// BaseAfterDrop predicts where a database's log would start if all segments before seg were deleted. The map
// argument gives the header of each database's last transaction before seg.
//
// The first result is the header of the newest transaction that would be lost. The second result is normally
// seg. If that transaction begins before seg and ends in a later segment, the second result is the number of
// that later segment.
func (x *Index) BaseAfterDrop(st *State, seg uint64, roster map[string]walstream.Header) (walstream.Header, uint64) {
	edge := format.Location{Seg: seg}
	for no, spans := range x.spans {
		if sp := spans[st.Name]; no >= seg && sp != nil && sp.Anchors[0].At.Before(edge) {
			return sp.Straddle, no
		}
	}
	// The result is normally roster[st.Name], the database's last transaction when seg was created. However,
	// the log may have been rewound since then, discarding that transaction. In that case, return the newest
	// transaction that survived the rewind.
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

// cutStraddle is called after the segments before seg were deleted. It removes the index entry of a
// transaction that starts in one of them and ends in a remaining segment.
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

// Orphan tells the index about a transaction that cannot be read because its beginning was in a deleted
// segment. The database's log then starts after that transaction.
func (x *Index) Orphan(h *walstream.Header, end format.Location) {
	st := x.dbs[h.Database]
	if st == nil {
		st = &State{Name: h.Database}
		x.dbs[h.Database] = st
	}
	st.Base, st.Last, st.End, st.BaseAt = *h, *h, end, format.Location{Seg: end.Seg}
}

// The Anchor method returns a log location at or before the start of the named database's first transaction
// after pos. A reader can scan forward from there. The boolean result is false if the index knows no such
// location.
//
// If strict is set, the location must also be at or before the start of the transaction that ends at pos.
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

// An anchor maps a transaction's starting position to its location in the log. anchorBefore returns the
// location in the last anchor whose position is before pos. If limit is 1 instead of 0, a position equal to pos
// also qualifies. The anchors must be sorted by position.
func anchorBefore(anchors []format.Anchor, pos walstream.Position, limit int) (format.Location, bool) {
	i := sort.Search(len(anchors), func(i int) bool { return anchors[i].Pre.Compare(pos) >= limit })
	if i == 0 {
		return format.Location{}, false
	}
	return anchors[i-1].At, true
}

// LastAnchor returns the database's latest indexed position that satisfies the given predicate, or zero if
// there is none. Only some transactions are indexed, so the log may hold a later position that also satisfies
// it. Once the predicate is false for a position, it must be false for all later ones.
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
