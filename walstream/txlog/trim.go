package txlog

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/txlog/internal/format"
)

// Dropped describes what [Log.Trim] removed from the log of one database.
type Dropped struct {
	Database string
	From, To walstream.Position // result of Log.First before and after trimming
	Keep     walstream.Position // the caller asked to retain everything after this position
	// Early is true if the log's size limit forced the deletion of transactions that the caller wanted to keep.
	Early bool
}

// Trim deletes whole segment files, oldest first, until it reaches a segment with a transaction that is still
// needed.
//
// The keep callback returns a position for each database, and the transactions after that position are needed.
// A zero position keeps them all. The callback runs with no locks held.
//
// If maxBytes is positive and the log is larger, Trim deletes even needed transactions; see [Dropped.Early].
//
// Trim never deletes the newest segment, or a segment that holds part of a transaction still being written. The
// log remembers each database's latest position even if all its transactions are deleted.
func (l *Log) Trim(keep func(db string) walstream.Position, maxBytes int64) ([]Dropped, error) {
	dropped := map[string]*Dropped{}
	var err error
	for more := true; more && err == nil; {
		more, err = l.trimOne(keep, maxBytes, dropped)
	}
	out := make([]Dropped, 0, len(dropped))
	for _, d := range dropped {
		out = append(out, *d)
	}
	slices.SortFunc(out, func(a, b Dropped) int { return strings.Compare(a.Database, b.Database) })
	if err != nil {
		return out, fmt.Errorf("trim log: %w", err)
	}
	return out, nil
}

// Exceeds reports whether the log is larger than maxBytes and [Log.Trim] could delete its oldest segment file.
func (l *Log) Exceeds(maxBytes int64) bool {
	oldest, next, size, err := l.oldest()
	if err != nil || oldest == nil {
		return false
	}
	_ = next.release() // a failure to close the file does not affect the result
	return size > maxBytes
}

// The Grown method returns roughly how many bytes were appended to the log after the given position of db. All
// databases share the log, so the count includes their data too.
//
// It returns 0 if db is still at that position, and math.MaxInt64 if the log no longer reaches back that far.
func (l *Log) Grown(db string, since walstream.Position) (bytes int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if st := l.mu.index.Get(db); st != nil && st.Last.Post == since {
		return 0
	}
	from, ok := l.mu.index.Anchor(db, since, false)
	if !ok {
		return math.MaxInt64
	}
	for _, s := range l.mu.segs {
		if s.no >= from.Seg {
			bytes += s.end
		}
	}
	return bytes - from.Off
}

// trimOne deletes the oldest segment if that is allowed, and reports whether it did.
func (l *Log) trimOne(keep func(string) walstream.Position, maxBytes int64, dropped map[string]*Dropped) (bool, error) {
	oldest, next, size, err := l.oldest()
	if err != nil || oldest == nil {
		return false, err
	}
	defer func() { _ = next.release() }() // a failure to close the file does not affect the result
	roster, err := next.roster()
	if err != nil {
		return false, err
	}
	kept := map[string]walstream.Position{}
	for _, db := range l.Databases() {
		kept[db] = keep(db)
	}
	early := maxBytes > 0 && size > maxBytes
	if !early && !l.canDropBefore(next.no, roster, kept) {
		return false, nil
	}
	// Each segment begins with a roster, which lists the databases' positions at the start of that segment.
	// Once the oldest segment is deleted, recovery depends on the next segment's roster. That segment may be
	// new and not yet on disk, so sync first.
	if err := l.Sync(context.Background()); err != nil && !errors.Is(err, errUnwritten) {
		return false, err
	}
	return l.drop(oldest, roster, kept, dropped)
}

// oldest returns the oldest segment as a candidate for deletion, along with the second-oldest segment and the
// total size of the log. The second segment is returned with a reference held, so that the caller can read it;
// the caller must release that reference.
//
// The segments are nil if nothing can be deleted now, for example because an unfinished transaction began in
// the oldest one.
func (l *Log) oldest() (oldest, next *segment, size int64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	segs := l.mu.segs
	if l.mu.failed != nil || len(segs) < 2 {
		return nil, nil, 0, l.mu.failed
	}
	for _, p := range l.mu.streams {
		if p.Start.Seg <= segs[0].no {
			return nil, nil, 0, nil
		}
	}
	for _, s := range segs {
		size += s.end + s.footerSize
	}
	segs[1].acquire()
	return segs[0], segs[1], size, nil
}

// roster returns, for each database, the header of its last transaction before this segment. It reads these
// headers from the start of the segment file.
func (s *segment) roster() (map[string]walstream.Header, error) {
	scan := &scanner{segs: []*segment{s}, ends: []int64{s.begin}, at: format.Location{Seg: s.no, Off: format.HeadSize}}
	headers, err := readRoster(scan, s.head.Rosters)
	if err != nil {
		return nil, err
	}
	m := make(map[string]walstream.Header, len(headers))
	for _, h := range headers {
		m[h.Database] = h
	}
	return m, nil
}

// canDropBefore reports whether all segments older than the given segment number can be deleted without losing
// a transaction that must be retained.
func (l *Log) canDropBefore(no uint64, roster map[string]walstream.Header, kept map[string]walstream.Position) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for st := range l.mu.index.All() {
		if st.BaseAt.Seg >= no {
			continue
		}
		h, _ := l.mu.index.BaseAfterDrop(st, no, roster)
		if h.Post.Compare(st.Base.Post) > 0 && h.Post.Compare(kept[st.Name]) > 0 {
			return false
		}
	}
	return true
}

// drop deletes the oldest segment and reports whether it did. It updates the dropped map with the range of
// positions that each database lost.
func (l *Log) drop(oldest *segment, roster map[string]walstream.Header, kept map[string]walstream.Position,
	dropped map[string]*Dropped) (bool, error) {
	l.files.Lock()
	defer l.files.Unlock()
	l.mu.Lock()
	ok := len(l.mu.segs) > 1 && l.mu.segs[0] == oldest && l.mu.failed == nil
	l.mu.Unlock()
	if !ok {
		return false, nil
	}
	if err := l.removeFile(oldest.no); err != nil {
		return false, err
	}
	l.mu.Lock()
	before := map[string]walstream.Position{}
	for st := range l.mu.index.All() {
		before[st.Name] = st.Base.Post
	}
	l.mu.segs = l.mu.segs[1:]
	l.mu.index.DropBefore(l.mu.segs[0].no, roster)
	for st := range l.mu.index.All() {
		name, from, to := st.Name, before[st.Name], st.Base.Post
		if from == to {
			continue
		}
		if dropped[name] == nil {
			dropped[name] = &Dropped{Database: name, From: from}
		}
		d := dropped[name]
		d.To, d.Keep = to, kept[name]
		d.Early = to.Compare(d.Keep) > 0
	}
	l.mu.Unlock()
	return true, oldest.release()
}
