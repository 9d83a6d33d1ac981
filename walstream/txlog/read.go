package txlog

import (
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/txlog/internal/format"
	"github.com/lsnode/lsnode/walstream/txlog/internal/index"
)

// Since iterates over the transactions of db after the given position. It stops where the log ended when the
// loop started.
//
// Large transactions are read lazily and are valid only during their iteration. Transactions that fit in one
// log record may be retained.
//
// Rewinding the log with [Log.Void] during the loop is safe. The loop fails with [ErrNotOnTimeline] if the log is
// rewound to before the position that the loop has reached. Otherwise it continues, and also yields any
// transactions that have replaced the discarded ones.
//
// The loop ends at the first error, such as:
//   - [ErrTruncated]: the position is older than the log.
//   - [ErrNotOnTimeline]: the position is not in the database's history.
//   - [CorruptError]: a log file is damaged.
//   - [ErrClosed]: the log is closed.
func (l *Log) Since(db string, after walstream.Position) iter.Seq2[*walstream.Txn, error] {
	return func(yield func(*walstream.Txn, error) bool) {
		l.walk(db, after, false, func(e *storedTxn, segs []*segment, err error) bool {
			if err != nil {
				yield(nil, err)
				return false
			}
			return yield(&walstream.Txn{Header: e.header, Pages: e.pages(segs)}, nil)
		})
	}
}

// Records is like [Log.Since] but yields encoded records, ready to send. Each record has been verified and is
// valid only until the loop advances. Unless an error occurs, the sequence ends at a transaction boundary.
func (l *Log) Records(db string, after walstream.Position) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		l.walk(db, after, true, func(e *storedTxn, segs []*segment, err error) bool {
			if err != nil {
				yield(nil, err)
				return false
			}
			for r, err := range e.records(segs) {
				if !yield(r.bytes, err) || err != nil {
					return false
				}
			}
			return true
		})
	}
}

// Written returns the sorted numbers of the pages written between two positions of db. If the positions are
// equal, it returns nil without checking the log. Otherwise it returns the same errors as [Log.Since], and also
// [ErrNotOnTimeline] if the log does not contain the end position.
func (l *Log) Written(db string, after, until walstream.Position) (pages []uint32, err error) {
	reached := after
	if after == until {
		return nil, nil
	}
	l.walk(db, after, true, func(e *storedTxn, segs []*segment, failed error) bool {
		if err = failed; err != nil {
			return false
		}
		for r, failed := range e.records(segs) {
			if err = failed; err != nil {
				return false
			}
			pages = r.record.AppendNumbers(pages)
		}
		reached = e.header.Post
		return reached.Compare(until) < 0
	})
	if err == nil && reached != until {
		err = fmt.Errorf("read log of %s up to %v: %w", db, until, ErrNotOnTimeline)
	}
	slices.Sort(pages)
	return slices.Compact(pages), err
}

// At returns the newest logged position of db whose TXID is at most txid. It returns false if the log does not
// reach back that far or cannot be read.
func (l *Log) At(db string, txid walstream.TXID) (walstream.Position, bool) {
	return l.floor(db, func(p walstream.Position) bool { return p.TXID <= txid })
}

// Floor returns the last position in the log of db that is at or before limit. Positions are compared by epoch
// first, and then by TXID. Floor returns false if the log does not reach back that far or cannot be read.
func (l *Log) Floor(db string, limit walstream.Position) (walstream.Position, bool) {
	return l.floor(db, func(p walstream.Position) bool { return p.Compare(limit) <= 0 })
}

// FindChecksum returns the last position at which db had the checksum sum, or zero if the log has no such
// position.
func (l *Log) FindChecksum(db string, sum walstream.Checksum) (at walstream.Position, err error) {
	first := l.First(db)
	if first.Checksum == sum {
		at = first
	}
	l.walk(db, first, true, func(e *storedTxn, _ []*segment, failed error) bool {
		if err = failed; err == nil && e.header.Post.Checksum == sum {
			at = e.header.Post
		}
		return err == nil
	})
	return at, err
}

// floor returns the last position of db that satisfies the given predicate. The predicate must be monotonic:
// once false for a position, it is false for all later ones. floor returns false if no position satisfies it or
// the log cannot be read.
func (l *Log) floor(db string, within func(walstream.Position) bool) (walstream.Position, bool) {
	l.mu.Lock()
	st := l.mu.index.Get(db)
	if st == nil || !within(st.Base.Post) {
		l.mu.Unlock()
		return walstream.Position{}, false
	}
	best, last := st.Base.Post, st.Last.Post
	if p := l.mu.index.LastAnchor(db, within); p.Compare(best) > 0 {
		best = p
	}
	l.mu.Unlock()
	if within(last) {
		return last, true
	}
	ok := true
	l.walk(db, best, true, func(e *storedTxn, _ []*segment, err error) bool {
		if ok = err == nil; !ok || !within(e.header.Post) {
			return false
		}
		best = e.header.Post
		return true
	})
	return best, ok
}

// view is a reader's snapshot of part of one database's log. Later appends and rewinds do not change it.
type view struct {
	log      *Log
	segs     []*segment
	ends     []int64
	st       *index.State
	timeline uint64
	asm      assembler
}

// newViewLocked returns a view through which a reader sees one database's log, from the given location to its
// current end. The segment files in that range stay open until the view is closed.
func (l *Log) newViewLocked(st *index.State, from format.Location) *view {
	v := &view{log: l, st: st, timeline: st.Rewrites}
	for _, s := range l.mu.segs {
		if s.no < from.Seg || s.no > st.End.Seg {
			continue
		}
		s.acquire()
		end := s.end
		if s.no == st.End.Seg {
			end = st.End.Off
		}
		v.segs, v.ends = append(v.segs, s), append(v.ends, end)
	}
	if from.Off < format.HeadSize || len(v.segs) == 0 || v.segs[0].no != from.Seg {
		v.close() // The index points outside the log, which should not happen. Return an empty view.
		v.segs, v.ends = nil, nil
	}
	scan := &scanner{segs: v.segs, ends: v.ends, at: from}
	v.asm = assembler{scan: scan, name: st.Name, hash: walstream.NameHash(st.Name), voids: st.Voids}
	return v
}

func (v *view) close() {
	for _, s := range v.segs {
		_ = s.release() // a failure to close the file does not affect the data already read
	}
}

// changed reports whether [Log.Void] or [Log.Base] has discarded transactions of the database since the view v
// was created.
func (v *view) changed() bool {
	v.log.mu.Lock()
	defer v.log.mu.Unlock()
	return v.st.Rewrites != v.timeline
}

// walk calls visit for each transaction of db after the given position, until visit returns false. If an error
// occurs, it calls visit with the error and stops. If transient is set, buffers are reused and the arguments of
// visit are valid only during the call.
//
// [Log.Void] or [Log.Base] may discard transactions of db meanwhile. walk continues if the last visited
// position is still in the log, and reports an error otherwise.
func (l *Log) walk(db string, after walstream.Position, transient bool, visit func(*storedTxn, []*segment, error) bool) {
	for {
		v, err := l.viewAfter(db, after)
		if err == nil && v == nil {
			return
		}
		stale := false
		if err == nil {
			v.asm.scan.transient = transient
			after, stale, err = v.walk(after, visit)
			v.close()
		}
		if err != nil {
			visit(nil, nil, fmt.Errorf("read log of %s after %v: %w", db, after, err))
			return
		}
		if !stale {
			return
		}
	}
}

// viewAfter returns a view of the log for reading the transactions of db after the given position. The view may
// start with earlier transactions. It is nil if the position is the end of that database's log.
func (l *Log) viewAfter(db string, after walstream.Position) (*view, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	st := l.mu.index.Get(db)
	switch {
	case errors.Is(l.mu.failed, ErrClosed):
		return nil, ErrClosed
	case st == nil && after.IsZero(), st != nil && after == st.Last.Post:
		return nil, nil
	case st == nil || after.Compare(st.Last.Post) >= 0:
		return nil, ErrNotOnTimeline
	case after.Compare(st.Base.Post) < 0:
		return nil, fmt.Errorf("%w: it begins after %v", ErrTruncated, st.Base.Post)
	}
	from, ok := l.mu.index.Anchor(db, after, false)
	if !ok {
		return nil, ErrNotOnTimeline
	}
	return l.newViewLocked(st, from), nil
}

// The walk method reads v, a snapshot of one database's log. It calls visit for each transaction after the
// given position, and returns the position reached.
//
// The boolean result is true if the database's log was rewound or reset after v was created. The caller must
// then resume with a new snapshot.
func (v *view) walk(after walstream.Position,
	visit func(*storedTxn, []*segment, error) bool) (walstream.Position, bool, error) {
	found := false
	for {
		e, err := v.asm.next()
		if v.changed() {
			return after, true, nil
		}
		switch {
		case errors.Is(err, io.EOF) && found:
			return after, false, nil
		case errors.Is(err, io.EOF):
			return after, false, ErrNotOnTimeline
		case err != nil:
			return after, false, err
		case e.header.Kind == walstream.KindBase:
			continue
		case e.header.Pre != after && found:
			return after, false, corrupt(e.start, fmt.Errorf("%w: transaction begins at %v", walstream.ErrCorrupt, e.header.Pre))
		case e.header.Pre != after && e.header.Pre.Compare(after) >= 0:
			return after, false, ErrNotOnTimeline
		case e.header.Pre != after:
			continue
		}
		found = true
		if !visit(e, v.segs, nil) {
			return after, false, nil
		}
		after = e.header.Post
	}
}

// voidAfter builds, but does not write, a void frame: the log entry that discards all transactions of db after
// the given position. The caller holds the database's writer lock.
func (l *Log) voidAfter(db string, after walstream.Position) (*format.Void, error) {
	var from format.Location
	var failed error
	l.walk(db, after, true, func(e *storedTxn, _ []*segment, err error) bool {
		if failed = err; err == nil {
			from = e.start
		}
		return false
	})
	if failed != nil {
		return nil, failed
	}
	last, err := l.headerAt(db, after)
	if err != nil {
		return nil, err
	}
	return &format.Void{Database: db, From: from, Last: last}, nil
}

// headerAt returns the header of the transaction that ends at pos, or [ErrNotOnTimeline] if pos is not in the log.
// For the log's starting position, the header may be unknown and is then zero.
func (l *Log) headerAt(db string, pos walstream.Position) (walstream.Header, error) {
	l.mu.Lock()
	st := l.mu.index.Get(db)
	if st == nil {
		l.mu.Unlock()
		return walstream.Header{}, ErrNotOnTimeline
	}
	from, ok := l.mu.index.Anchor(db, pos, true)
	if base := st.Base; base.Post == pos || !ok {
		l.mu.Unlock()
		if base.Post != pos {
			return walstream.Header{}, ErrNotOnTimeline
		}
		if base.Kind == 0 {
			return walstream.Header{}, nil
		}
		return base, nil
	}
	v := l.newViewLocked(st, from)
	l.mu.Unlock()
	defer v.close()
	for {
		e, err := v.asm.next()
		switch {
		case errors.Is(err, io.EOF):
			return walstream.Header{}, ErrNotOnTimeline
		case err != nil:
			return walstream.Header{}, err
		case e.header.Post == pos:
			return e.header, nil
		}
	}
}
