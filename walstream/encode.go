package walstream

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"sync"
)

// recordPayload is the target size of a record's page data, in bytes. Once a record reaches this size, Encode
// starts a new one.
const recordPayload = 256 << 10

// Encode encodes a transaction as one or more records and calls the emit callback for each record. The callback
// must not retain the slice. A record holds at most 256 KiB of encoded pages plus one page, so memory use does
// not depend on the size of the transaction.
//
// Encode reads t.Post.Checksum after iterating over the pages, so the page iterator may set that field. Errors
// from the iterator and from the callback are returned unwrapped. After an error, the records already emitted
// do not form a complete transaction.
func Encode(t *Txn, emit func(record []byte) error) error {
	if err := t.Validate(); err != nil {
		return fmt.Errorf("encode transaction: %w", err)
	}
	e := encoders.Get().(*encoder)
	defer encoders.Put(e)
	e.begin(t, 0)
	for p, err := range t.Pages {
		if err != nil {
			return err
		}
		if len(e.buf)-e.body >= recordPayload {
			if err := emit(e.finish(t, false)); err != nil {
				return err
			}
			e.begin(t, e.part+1)
		}
		if err := e.add(t, p); err != nil {
			return fmt.Errorf("encode transaction: %w", err)
		}
	}
	return emit(e.finish(t, true))
}

// EncodeOne encodes a transaction as a single record of at most max bytes. The boolean result is false if the
// transaction does not fit. Unlike [EncodeWithin], EncodeOne returns a copy that the caller may keep.
func EncodeOne(t *Txn, max int) (record []byte, whole bool, err error) {
	whole, err = EncodeWithin(t, max, func(b []byte) error {
		record = slices.Clone(b)
		return nil
	})
	return record, whole, err
}

// EncodeWithin encodes a transaction as a single record of at most max bytes and passes the record to the emit
// callback, which must not retain it. The limit is capped at [MaxRecordSize]. If the transaction does not fit,
// EncodeWithin stops reading pages, emits nothing, and returns false.
func EncodeWithin(t *Txn, max int, emit func(record []byte) error) (bool, error) {
	if err := t.Validate(); err != nil {
		return false, fmt.Errorf("encode transaction: %w", err)
	}
	max = min(max, MaxRecordSize)
	e := encoders.Get().(*encoder)
	defer encoders.Put(e)
	e.begin(t, 0)
	for p, err := range t.Pages {
		if err != nil {
			return false, err
		}
		if err := e.add(t, p); err != nil {
			return false, fmt.Errorf("encode transaction: %w", err)
		}
		if len(e.buf) > max || len(e.buf)-e.body > maxPayload {
			return false, nil
		}
	}
	if len(e.buf) > max {
		return false, nil
	}
	return true, emit(e.finish(t, true))
}

// encoders pools encoders, because the compressor's hash table alone takes 128 KiB.
var encoders = sync.Pool{New: func() any { return new(encoder) }}

// encoder builds one record at a time in buf.
type encoder struct {
	pack  Packer
	buf   []byte
	body  int // offset of the first page in buf
	part  int
	maxNo uint32 // highest page number so far in the transaction
}

func (e *encoder) begin(t *Txn, part int) {
	if part == 0 {
		e.maxNo = 0
		e.pack.Reset()
	}
	e.part = part
	var head [RecordHeaderSize]byte
	e.buf = append(e.buf[:0], head[:]...)
	e.buf = AppendHeader(e.buf, &t.Header)
	e.body = len(e.buf)
}

var errPage = errors.New("invalid page")

// add validates and appends one page, compressed if that saves enough space.
func (e *encoder) add(t *Txn, p Page) error {
	switch {
	case t.Kind != KindPages:
		return fmt.Errorf("%w: in a record of kind %d", errPage, t.Kind)
	case len(p.Data) != int(t.PageSize):
		return fmt.Errorf("%w: %d has %d bytes, page size is %d", errPage, p.No, len(p.Data), t.PageSize)
	case p.No <= e.maxNo || p.No > t.PageCount:
		return fmt.Errorf("%w: %d after %d of %d", errPage, p.No, e.maxNo, t.PageCount)
	}
	e.maxNo = p.No
	e.buf = e.pack.Append(e.buf, p.No, p.Data)
	return nil
}

// finish fills in the flags, lengths and checksums, and returns the record.
func (e *encoder) finish(t *Txn, last bool) []byte {
	h := t.Header
	flags := byte(0)
	if e.part == 0 {
		flags |= flagFirst
	}
	if last {
		flags |= flagLast
	} else {
		h.Post.Checksum = 0
	}
	AppendHeader(e.buf[:RecordHeaderSize], &h)
	b, be := e.buf, binary.BigEndian
	copy(b, recordMagic)
	b[4], b[5] = RecordVersion, flags
	be.PutUint16(b[6:], uint16(e.body-RecordHeaderSize))
	be.PutUint32(b[8:], uint32(e.part))
	be.PutUint32(b[12:], NameHash(h.Database))
	be.PutUint32(b[16:], uint32(len(b)-RecordHeaderSize))
	be.PutUint32(b[20:], crc32.Checksum(b[RecordHeaderSize:], castagnoli))
	be.PutUint32(b[24:], crc32.Checksum(b[:24], castagnoli))
	return b
}
