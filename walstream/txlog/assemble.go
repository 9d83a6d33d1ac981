package txlog

import (
	"io"
	"iter"
	"slices"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/txlog/internal/format"
)

// recordRef is the location and size of one record of a transaction.
type recordRef struct {
	at   format.Location
	size int
}

// storedTxn is a complete transaction in the log.
type storedTxn struct {
	header walstream.Header
	start  format.Location // location of the transaction's first record
	parts  []recordRef     // where each record is stored; nil if there is only one record
	single rawRecord       // the transaction's only record; unset if the transaction has several
	buf    *[]byte         // read buffer for one record; reused for later transactions
}

// rawRecord is a record in both encoded and decoded form.
type rawRecord struct {
	bytes  []byte
	record *walstream.Record
}

// assembler groups the records of one database into transactions. It skips a transaction whose final record
// is missing, such as one that an append abandoned.
type assembler struct {
	scan      *scanner
	name      string
	hash      uint32
	voids     []format.Interval
	parts     []recordRef
	recordBuf []byte // buffer for one record of a large transaction
}

// next returns the database's next complete transaction, or io.EOF at the end of the scan. It skips
// transactions that [Log.Void] has discarded.
//
// The result can also be a record written by [Log.Base]. Such a record has no pages, and sets the position at
// which the database's log starts over.
func (a *assembler) next() (*storedTxn, error) {
	a.parts = nil
	for {
		f, err := a.scan.next()
		if err != nil {
			return nil, err
		}
		if !f.isRecord() || f.database() != a.hash || a.isVoid(f.at) {
			continue
		}
		if matches, err := a.matchesName(&f); err != nil {
			return nil, err
		} else if !matches {
			continue
		}
		if e, err := a.add(f); e != nil || err != nil {
			return e, err
		}
	}
}

// matchesName reports whether the record f belongs to the database a.name. It compares the full name, because
// the name hash in the record's header can collide. It does not verify the record's CRC, which is checked when
// the record is decoded.
func (a *assembler) matchesName(f *frame) (bool, error) {
	at, want := walstream.RecordHeaderSize, walstream.RecordHeaderSize+1+len(a.name)
	if f.size < want {
		return false, nil
	}
	b, err := a.scan.prefix(f, want)
	if err != nil {
		return false, err
	}
	return int(b[at]) == len(a.name) && string(b[at+1:]) == a.name, nil
}

func (a *assembler) isVoid(at format.Location) bool {
	return slices.ContainsFunc(a.voids, func(v format.Interval) bool { return !at.Before(v.From) && at.Before(v.To) })
}

// add consumes the next record of the database. If that record completes a transaction, add returns the
// transaction; otherwise it returns nil.
func (a *assembler) add(f frame) (*storedTxn, error) {
	p, n := recordRef{f.at, f.size}, int(f.part())
	switch {
	case n == 0:
		a.parts = nil
	case n != len(a.parts):
		a.parts = nil
		return nil, nil
	}
	if n > 0 || !f.isLast() {
		a.parts = append(a.parts, p)
	}
	if !f.isLast() {
		return nil, nil
	}
	b, err := a.scan.load(&f)
	if err != nil {
		return nil, err
	}
	r, err := walstream.DecodeRecord(b)
	if err != nil {
		return nil, corrupt(f.at, err)
	}
	e := &storedTxn{header: r.Header, start: f.at, parts: a.parts, buf: &a.recordBuf}
	if n == 0 {
		e.single = rawRecord{b, r}
	} else {
		e.start = a.parts[0].at
	}
	a.parts = nil
	return e, nil
}

// records iterates over the verified records of the transaction. Each record is valid until the next iteration.
// segs must be consecutive log segments that contain the whole transaction.
func (e *storedTxn) records(segs []*segment) iter.Seq2[rawRecord, error] {
	return func(yield func(rawRecord, error) bool) {
		if e.parts == nil {
			yield(e.single, nil)
			return
		}
		var seq walstream.Sequence
		for _, p := range e.parts {
			*e.buf = slices.Grow((*e.buf)[:0], p.size)
			buf := (*e.buf)[:p.size]
			r, err := readRecord(segs, p, buf)
			if err == nil {
				_, err = seq.Add(r)
			}
			if err != nil {
				yield(rawRecord{}, corrupt(p.at, err))
				return
			}
			if !yield(rawRecord{buf, r}, nil) {
				return
			}
		}
	}
}

// readRecord reads one record into buf and verifies it.
func readRecord(segs []*segment, p recordRef, buf []byte) (*walstream.Record, error) {
	if err := readAt(segs, p.at, buf); err != nil {
		return nil, err
	}
	return walstream.DecodeRecord(buf)
}

// readAt fills buf from a location in one of the given consecutive segments.
func readAt(segs []*segment, at format.Location, buf []byte) error {
	if at.Seg < segs[0].no || at.Seg-segs[0].no >= uint64(len(segs)) {
		return io.ErrUnexpectedEOF
	}
	return segs[at.Seg-segs[0].no].read(buf, at.Off)
}

// pages iterates over the pages of the transaction, reading them from the log on demand.
func (e *storedTxn) pages(segs []*segment) walstream.Pages {
	if e.parts == nil {
		return e.single.record.Pages
	}
	return walstream.PagesOf(func(yield func(*walstream.Record, error) bool) {
		for r, err := range e.records(segs) {
			if !yield(r.record, err) {
				return
			}
		}
	})
}
