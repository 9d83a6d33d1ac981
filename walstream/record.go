package walstream

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"iter"
	"math"
	"slices"
	"sync"

	"github.com/pierrec/lz4/v4"
)

// Errors returned when decoding records.
var (
	// ErrTorn means that the input ends in the middle of a record or of a transaction.
	ErrTorn = errors.New("record is torn")
	// ErrCorrupt means that the input is damaged or malformed. The transaction log and the network protocols
	// also use this error for data other than records.
	ErrCorrupt = errors.New("record is corrupt")
	// ErrVersion means that a record has an intact header with an unsupported format version. The network
	// protocols also use it for an unsupported protocol version.
	ErrVersion = errors.New("record has an unknown version")
)

// Constants of the record format. A transaction is encoded as one or more records, called its parts. In every
// version of the format, a record begins with the following 28 bytes. All numbers are big-endian, and the CRCs
// are CRC-32C.
//
//	 0        4    5    6      8         12             16         20       24         28
//	┌────────┬────┬────┬──────┬─────────┬──────────────┬──────────┬────────┬──────────┬──────┐
//	│ "LSTX" │ver.│flag│hdrlen│ part no.│CRC of db name│ body len │body CRC│CRC of 0–23│ body │
//	└────────┴────┴────┴──────┴─────────┴──────────────┴──────────┴────────┴──────────┴──────┘
//
// In version 1, the body starts with the transaction's header, which is hdrlen bytes long. Every part repeats
// this header, but only the last part fills in Post.Checksum. The pages follow, each in this format:
//
//	page number (4)  length, with the highest bit set for an LZ4 block (4)  data
const (
	// RecordHeaderSize is the size of a record's fixed header, which is all that [RecordSize] and
	// [RecordDatabase] need.
	RecordHeaderSize = 28
	// MaxRecordSize is the maximum size of a record in bytes. A buffer of this size can hold any valid record.
	MaxRecordSize = RecordHeaderSize + maxHeaderSize + maxPayload
	// RecordVersion is the format version that this package writes.
	RecordVersion = 1

	maxPayload  = 1 << 20
	recordMagic = "LSTX"
	flagFirst   = 1
	flagLast    = 2
	pageHeader  = 8
	lz4Bit      = 1 << 31
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// NameHash returns the hash of a database name as it is stored in record headers. See [RecordDatabase].
func NameHash(database string) uint32 { return crc32.Checksum([]byte(database), castagnoli) }

// RecordSize returns the total size of the record at the start of b. It returns an error if b is shorter
// than [RecordHeaderSize], if the header is damaged or has an unknown version, or if the size exceeds
// [MaxRecordSize].
func RecordSize(b []byte) (int, error) {
	switch {
	case len(b) < RecordHeaderSize:
		return 0, fmt.Errorf("%w: %d bytes", ErrTorn, len(b))
	case string(b[:4]) != recordMagic:
		return 0, fmt.Errorf("%w: begins with % x", ErrCorrupt, b[:4])
	case crc32.Checksum(b[:24], castagnoli) != binary.BigEndian.Uint32(b[24:]):
		return 0, fmt.Errorf("%w: prefix checksum mismatch", ErrCorrupt)
	case b[4] != RecordVersion:
		return 0, fmt.Errorf("%w: %d (supported up to %d); upgrade this node", ErrVersion, b[4], RecordVersion)
	}
	if body := binary.BigEndian.Uint32(b[16:]); body <= maxHeaderSize+maxPayload {
		return RecordHeaderSize + int(body), nil
	}
	return 0, fmt.Errorf("%w: longer than %d bytes", ErrCorrupt, MaxRecordSize)
}

// RecordDatabase returns the database name hash of the record at the start of b, so that a reader can skip
// the records of other databases without decoding them. b must have been validated by [RecordSize].
func RecordDatabase(b []byte) uint32 { return binary.BigEndian.Uint32(b[12:]) }

// Record is one decoded part of a transaction. A large transaction is split into several parts; a small one has
// a single part, with both First and Last set. A Record aliases the bytes that it was decoded from.
type Record struct {
	Header      // Post.Checksum is zero except in a transaction's last record
	Part   int  // index of this record within its transaction, from 0
	First  bool // true for a transaction's first record (Part is 0)
	Last   bool // true for the record that completes a transaction
	pages  []byte
	// minNo and maxNo are the lowest and highest page numbers in the record, or 0 if it has no pages.
	minNo uint32
	maxNo uint32
}

// DecodeRecord decodes b, which must be exactly one record, and verifies its length, CRCs and structure.
// Errors wrap [ErrTorn], [ErrCorrupt] or [ErrVersion]. No input causes a large allocation. The result
// aliases b.
func DecodeRecord(b []byte) (*Record, error) {
	r := new(Record)
	if err := r.decode(b); err != nil {
		return nil, fmt.Errorf("decode record: %w", err)
	}
	return r, nil
}

func (r *Record) decode(b []byte) error {
	size, err := RecordSize(b)
	switch {
	case err != nil:
		return err
	case len(b) < size:
		return fmt.Errorf("%w: %d of %d bytes", ErrTorn, len(b), size)
	case len(b) > size:
		return fmt.Errorf("%w: %d bytes follow it", ErrCorrupt, len(b)-size)
	}
	body := b[RecordHeaderSize:]
	if crc32.Checksum(body, castagnoli) != binary.BigEndian.Uint32(b[20:]) {
		return fmt.Errorf("%w: checksum mismatch", ErrCorrupt)
	}
	n := int(binary.BigEndian.Uint16(b[6:]))
	if n > len(body) {
		return fmt.Errorf("%w: header longer than the record", ErrCorrupt)
	}
	if err := parseHeader(body[:n], &r.Header); err != nil {
		return err
	}
	part := binary.BigEndian.Uint32(b[8:])
	r.Part, r.First, r.Last = int(part), b[5]&flagFirst != 0, b[5]&flagLast != 0
	r.pages = body[n:]
	switch {
	case b[5] > flagFirst|flagLast, r.First != (part == 0), part > math.MaxInt32:
		return fmt.Errorf("%w: flags %#x in part %d", ErrCorrupt, b[5], part)
	case RecordDatabase(b) != NameHash(r.Database):
		return fmt.Errorf("%w: database name hash mismatch", ErrCorrupt)
	case r.Kind != KindPages && (len(r.pages) > 0 || !r.First || !r.Last):
		return fmt.Errorf("%w: pages in a record of kind %d", ErrCorrupt, r.Kind)
	}
	return r.checkPages()
}

// checkPages checks that the record's page numbers ascend and are in range, and that each page's length is
// valid. It decompresses nothing, and stores the lowest and highest page numbers in r.
func (r *Record) checkPages() error {
	for b := r.pages; len(b) > 0; {
		if len(b) < pageHeader {
			return fmt.Errorf("%w: page header is truncated", ErrCorrupt)
		}
		no, word := binary.BigEndian.Uint32(b), binary.BigEndian.Uint32(b[4:])
		size := word &^ lz4Bit
		switch {
		case no <= r.maxNo || no > r.PageCount:
			return fmt.Errorf("%w: page %d after %d of %d", ErrCorrupt, no, r.maxNo, r.PageCount)
		case word&lz4Bit == 0 && size != r.PageSize, size > r.PageSize, int(size) > len(b)-pageHeader:
			return fmt.Errorf("%w: page %d has %d bytes", ErrCorrupt, no, size)
		}
		if r.minNo == 0 {
			r.minNo = no
		}
		r.maxNo = no
		b = b[pageHeader+size:]
	}
	return nil
}

// AppendNumbers appends the record's page numbers to the given slice and returns the extended slice.
func (r *Record) AppendNumbers(all []uint32) []uint32 {
	for no := range r.Packed {
		all = append(all, no)
	}
	return all
}

// Packed yields the number of each of the record's pages, and the page as a [Packer] encoded it. The slices alias
// the record.
func (r *Record) Packed(yield func(no uint32, packed []byte) bool) {
	for b := r.pages; len(b) > 0; {
		size := pageHeader + binary.BigEndian.Uint32(b[4:])&^lz4Bit
		if !yield(binary.BigEndian.Uint32(b), b[:size]) {
			return
		}
		b = b[size:]
	}
}

// PackedSize returns the total size of the encoded pages, which form the end of the record.
func (r *Record) PackedSize() int { return len(r.pages) }

// pageBuffers pools decompression buffers, because recently used memory is faster than a fresh allocation.
var pageBuffers = sync.Pool{New: func() any { return new([]byte) }}

// Pages yields the record's pages, decompressing them as needed.
func (r *Record) Pages(yield func(Page, error) bool) {
	buf := pageBuffers.Get().(*[]byte)
	defer pageBuffers.Put(buf)
	for b := r.pages; len(b) > 0; {
		no, word := binary.BigEndian.Uint32(b), binary.BigEndian.Uint32(b[4:])
		data := b[pageHeader : pageHeader+word&^lz4Bit]
		b = b[pageHeader+len(data):]
		if word&lz4Bit != 0 {
			*buf = slices.Grow((*buf)[:0], int(r.PageSize))[:r.PageSize]
			n, err := lz4.UncompressBlock(data, *buf)
			if err != nil || n != len(*buf) {
				yield(Page{}, fmt.Errorf("decompress page %d: %w", no, ErrCorrupt))
				return
			}
			data = *buf
		}
		if !yield(Page{No: no, Data: data}, nil) {
			return
		}
	}
}

// Decode decodes a transaction that consists of a single record. The result aliases b. It returns the
// errors of [DecodeRecord], and [ErrTorn] if b is only one part of a larger transaction.
func Decode(b []byte) (*Txn, error) {
	r, err := DecodeRecord(b)
	if err != nil {
		return nil, err
	}
	if !r.First || !r.Last {
		return nil, fmt.Errorf("decode record: %w: part %d of a transaction", ErrTorn, r.Part)
	}
	return &Txn{Header: r.Header, Pages: r.Pages}, nil
}

// PagesOf returns an iterator over the pages in the given records. The records must be the parts of one
// transaction, in order. Iteration stops at the first error.
func PagesOf(records iter.Seq2[*Record, error]) Pages {
	return func(yield func(Page, error) bool) {
		for r, err := range records {
			if err != nil {
				yield(Page{}, err)
				return
			}
			for p, err := range r.Pages {
				if !yield(p, err) || err != nil {
					return
				}
			}
		}
	}
}

// Sequence checks that records are the parts of one transaction, complete and
// in order. The zero value expects a first part.
type Sequence struct {
	header Header
	next   int
	maxNo  uint32
}

// Add checks the next record of a transaction and reports whether that record completes the transaction. Errors
// wrap [ErrCorrupt], and the Sequence must not be used after an error.
func (s *Sequence) Add(r *Record) (done bool, err error) {
	if s.next == 0 {
		s.header = r.Header
	}
	want, got := s.header, r.Header
	want.Post.Checksum, got.Post.Checksum = 0, 0
	switch {
	case r.Part != s.next:
		return false, fmt.Errorf("%w: part %d, expected %d", ErrCorrupt, r.Part, s.next)
	case want != got:
		return false, fmt.Errorf("%w: part %d belongs to another transaction", ErrCorrupt, r.Part)
	case r.minNo != 0 && r.minNo <= s.maxNo:
		return false, fmt.Errorf("%w: page %d after %d", ErrCorrupt, r.minNo, s.maxNo)
	}
	s.next++
	s.maxNo = max(s.maxNo, r.maxNo)
	return r.Last, nil
}
