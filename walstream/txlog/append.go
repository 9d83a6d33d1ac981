package txlog

import (
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/txlog/internal/format"
)

// Append adds a transaction to the log. The transaction is durable after [Log.Sync].
//
// t may also start a new epoch without changing any page. If t.Kind is KindBase, Append just calls [Log.Base],
// which discards the database's earlier history.
//
// If the caller has already encoded t with [walstream.Encode], it can pass the encoded records to save work.
//
// A transaction that does not start at the database's last position is rejected with [ErrGap]. After other
// errors, no part of the transaction is visible. Append may then be retried, unless the error is [ErrFailed] or
// [ErrClosed].
func (l *Log) Append(t *walstream.Txn, encoded [][]byte) error {
	if t.Kind == walstream.KindBase {
		return l.Base(&t.Header)
	}
	defer l.lockWriter(t.Database).Unlock()
	if err := l.checkFollows(&t.Header); err != nil {
		return fmt.Errorf("append to log: %w", err)
	}
	s := txnWriter{log: l, name: t.Database}
	var err error
	if len(encoded) > 0 {
		for _, record := range encoded {
			if err = s.add(record); err != nil {
				break
			}
		}
	} else {
		err = walstream.Encode(t, s.add)
	}
	if err = s.finish(err); err != nil {
		return fmt.Errorf("append to log: %w", err)
	}
	return nil
}

// AppendStream appends the transaction with header h and returns the position after it. It writes one
// record at a time while it iterates over pages, so a large transaction needs little memory. Appends to
// other databases may be interleaved.
//
// If the database checksum is not known in advance, the pages iterator may set h.Post.Checksum before it
// ends. The append is atomic; see [Log.Append] for errors.
func (l *Log) AppendStream(h *walstream.Header, pages walstream.Pages) (walstream.Position, error) {
	t := &walstream.Txn{Header: *h}
	t.Pages = func(yield func(walstream.Page, error) bool) {
		for p, err := range pages {
			if !yield(p, err) {
				return
			}
		}
		t.Post.Checksum = h.Post.Checksum
	}
	if err := l.Append(t, nil); err != nil {
		return walstream.Position{}, err
	}
	return t.Post, nil
}

// AppendRecords appends one transaction from encoded records, such as those that [Log.Records] yields, and
// returns the position after it. Each record is verified and written as it arrives, so the iterator may
// reuse its buffer. The append is atomic; see [Log.Append] for errors.
func (l *Log) AppendRecords(records iter.Seq2[[]byte, error]) (walstream.Position, error) {
	s := txnWriter{log: l}
	var unlock func()
	var err error
	for b, e := range records {
		if err = e; err != nil {
			break
		}
		if s.name == "" {
			var r *walstream.Record
			if r, err = walstream.DecodeRecord(b); err != nil {
				break
			}
			s.name, unlock = r.Database, l.lockWriter(r.Database).Unlock
			if err = l.checkFollows(&r.Header); err != nil {
				break
			}
		}
		if err = s.add(b); err != nil || s.done {
			break
		}
	}
	err = s.finish(err)
	if unlock != nil {
		unlock()
	}
	if err != nil {
		return walstream.Position{}, fmt.Errorf("append records to log: %w", err)
	}
	return s.post, nil
}

// checkFollows returns an error unless h is a valid transaction header that starts at the database's last
// position.
func (l *Log) checkFollows(h *walstream.Header) error {
	if err := h.Validate(); err != nil {
		return err
	}
	if h.Kind == walstream.KindBase {
		return fmt.Errorf("%w: a base record is not a transaction", walstream.ErrHeader)
	}
	if last := l.Last(h.Database); h.Pre != last {
		return fmt.Errorf("%w: %s is at %v, transaction begins at %v", ErrGap, h.Database, last, h.Pre)
	}
	return nil
}

// Base discards a database's logged transactions and starts its log afresh at the position h.Post. h.Kind must
// be KindBase. The change is durable after [Log.Sync].
func (l *Log) Base(h *walstream.Header) error {
	record, _, err := walstream.EncodeOne(&walstream.Txn{Header: *h, Pages: walstream.NoPages}, walstream.MaxRecordSize)
	if err != nil {
		return fmt.Errorf("append base to log: %w", err)
	}
	if h.Kind != walstream.KindBase {
		return fmt.Errorf("append base to log: %w: kind %d", walstream.ErrHeader, h.Kind)
	}
	stored, err := walstream.Decode(record)
	if err != nil {
		return fmt.Errorf("append base to log: %w", err)
	}
	defer l.lockWriter(h.Database).Unlock()
	l.write.Lock()
	defer l.write.Unlock()
	err = l.put(record, func(at, end format.Location) {
		l.mu.index.Rebase(&stored.Header, at, end)
		l.changedLocked(h.Database)
	})
	if err != nil {
		return fmt.Errorf("append base to log: %w", err)
	}
	return nil
}

// Void discards all transactions of db after the given position. It returns [ErrTruncated] if that position is
// older than the log, and [ErrNotOnTimeline] if it is not in the database's history. Other databases are not
// affected. The change is durable when Void returns.
func (l *Log) Void(db string, after walstream.Position) error {
	defer l.lockWriter(db).Unlock()
	if l.Last(db) != after {
		v, err := l.voidAfter(db, after)
		if err == nil {
			err = l.putVoid(v)
		}
		if err != nil {
			return fmt.Errorf("void log of %s after %v: %w", db, after, err)
		}
	}
	return l.Sync(context.Background())
}

// Forget discards the entire log of db. The change is durable when Forget returns. The records stay in
// the segment files until [Log.Trim] deletes those.
func (l *Log) Forget(db string) error {
	defer l.lockWriter(db).Unlock()
	if err := l.putVoid(&format.Void{Database: db, Forget: true}); err != nil {
		return err
	}
	defer func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.mu.writers, db)
		// A waiter can also subscribe after its database is forgotten, so end those subscriptions with the next one.
		for name, ch := range l.mu.notify {
			if name != anyDatabase && l.mu.index.Get(name) == nil {
				close(ch)
				delete(l.mu.notify, name)
			}
		}
	}()
	return l.Sync(context.Background())
}

func (l *Log) putVoid(v *format.Void) error {
	if !walstream.ValidName(v.Database) {
		return fmt.Errorf("%w: database name %q", walstream.ErrHeader, v.Database)
	}
	l.write.Lock()
	defer l.write.Unlock()
	return l.put(format.AppendVoid(nil, v), func(at, end format.Location) {
		l.mu.index.Void(v, at, end)
		l.changedLocked(v.Database)
	})
}

// txnWriter writes the records of one transaction to the log. The caller must hold the database's writer
// lock (see lockWriter) while using it.
type txnWriter struct {
	log     *Log
	name    string
	seq     walstream.Sequence
	start   format.Location // location of the first record; zero until it is written
	written uint64          // number of records written so far
	// countBefore is the log's entry count just before this transaction. A failed transaction can be truncated
	// away only if the count shows that nobody else has appended since.
	countBefore uint64
	done        bool // set once the add method has accepted the transaction's final record
	post        walstream.Position
}

// add verifies and writes the next record.
func (s *txnWriter) add(record []byte) error {
	r, err := walstream.DecodeRecord(record)
	if err != nil {
		return err
	}
	if r.Database != s.name || s.done {
		return fmt.Errorf("%w: the record belongs to another transaction", walstream.ErrCorrupt)
	}
	if r.First {
		if err := s.log.checkFollows(&r.Header); err != nil {
			return err
		}
	}
	if s.done, err = s.seq.Add(r); err != nil {
		return err
	}
	l := s.log
	l.write.Lock()
	defer l.write.Unlock()
	if r.First {
		s.countBefore = l.write.count
	}
	return l.put(record, func(at, end format.Location) {
		s.written++
		if r.First {
			s.start = at
		}
		if r.Last {
			s.post = r.Post
			l.mu.index.Add(&r.Header, s.start, at, end)
			l.changedLocked(s.name)
			delete(l.mu.streams, s.name)
		} else {
			l.mu.streams[s.name] = format.Partial{Start: s.start, Parts: uint32(s.written)}
		}
	})
}

// finish ends the transaction. It returns nil if the final record was written and err is nil.
//
// Otherwise it returns an error, and truncates the log to reclaim the space of the records written so far. It
// cannot truncate if anything else has been appended since the first of those records. The records then stay,
// which is harmless because readers skip incomplete transactions.
func (s *txnWriter) finish(err error) error {
	if err == nil && s.done {
		return nil
	}
	if err == nil {
		err = fmt.Errorf("%w: the last record is missing", walstream.ErrTorn)
	}
	if s.written == 0 {
		return err
	}
	l := s.log
	l.write.Lock()
	defer l.write.Unlock()
	defer func() { // Until the rollback has ended, Trim must spare the segment in which the transaction starts.
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.mu.streams, s.name)
	}()
	if l.write.count == s.countBefore+s.written {
		return errors.Join(err, l.rollback(s.start))
	}
	return err
}
