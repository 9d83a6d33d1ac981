package format

import (
	"fmt"
	"hash/crc32"

	"github.com/lsnode/lsnode/walstream"
)

// A full segment ends in a footer, an index that saves scanning the segment when the log is opened. The footer
// is written after the records are durable. It is only an optimization: a torn or missing footer loses no data.
// In the layouts below, numbers in parentheses are sizes in bytes.
//
//	body | "LSLGFOOT" | body offset (8) | body size (4) | body CRC (4) | CRC of the preceding 24 bytes (4)
//
// The body has one [Entry] for each database that changed in the segment or has a transaction continuing in the
// next one. The table lists the fields of an Entry in order, with their encoding and their meaning for that
// database. A "header" is a transaction header preceded by its length (2).
//
//	Name           length (1), bytes  name of the database
//	Exists         flag (1)           whether the database has a position yet
//	Base           header             gives the position at which its log starts
//	Last           header             its newest transaction
//	Span.Straddle  header             a transaction that began in an earlier segment and ends in this one
//	BaseAt         location (16)      where its retained records start in the log
//	End            location (16)      where its retained records end
//	Open.Start     location (16)      where its unfinished transaction starts
//	Open.Parts     count (4)          how many records of that transaction are written
//	Span.Anchors   count (4), items   a sample of its transactions, for seeking
//	Voids          count (4), items   ranges of the log in which its records were discarded
//
// An item of Span.Anchors is a transaction's starting position (24) and location (16). An item of Voids is the
// start (16) and end (16) of a range, and then the header of the last transaction before that range.
const (
	footerMagic = "LSLGFOOT"
	// FooterTail is the length of the fixed-size trailer after a footer's body.
	FooterTail = 28
	// maxFooter limits how much memory a reader allocates for a footer.
	maxFooter = 256 << 20
)

// Interval is a range of the log in which one database's records have been discarded.
type Interval struct {
	From, To Location
	// Last is the header of the transaction to which the database's log was rewound.
	Last walstream.Header
}

// Span is a sparse index of one database's transactions in one segment, used for seeking. A transaction that
// extends over several segments is indexed in the last of them.
type Span struct {
	// Anchors holds the start locations of a sample of the database's transactions, for seeking. The sample
	// always includes the first transaction that ends in this segment.
	//
	// If that transaction began in an earlier segment, the Straddle field holds its header.
	Anchors  []Anchor
	Straddle walstream.Header
}

// Anchor maps a transaction's starting position to the location of its first record.
type Anchor struct {
	Pre walstream.Position
	At  Location
}

// Entry describes one database in a segment's footer (its index), as of the end of that segment.
type Entry struct {
	Name string
	// The Exists field is true if the log has a history for this database at the end of the segment. It is
	// false, for example, while the database's first transaction is still being written.
	Exists bool
	// Base and Last delimit this database's transactions in the log. Base.Post is the position just before the
	// oldest retained transaction. Last is the header of the newest transaction.
	Base, Last walstream.Header
	// BaseAt and End are the locations at which the database's part of the log starts and ends.
	BaseAt, End Location
	Span        Span
	// Voids lists ranges of the log in which this database's records must be ignored. When the log discards a
	// database's newest transactions, it appends a [KindVoid] frame that marks their range. This list covers
	// the KindVoid frames in this segment.
	Voids []Interval
	Open  Partial // transaction that continues in the next segment, or zero
}

// Partial describes a transaction whose last record has not been written.
type Partial struct {
	Start Location // location of the first record
	Parts uint32
}

// AppendFooter appends a footer with the given entries to b. offset is where the footer will start in the
// segment file.
func AppendFooter(b []byte, offset int64, entries []Entry) []byte {
	start := len(b)
	for i := range entries {
		b = appendEntry(b, &entries[i])
	}
	body := b[start:]
	tail := len(b)
	b = append(b, footerMagic...)
	b = be.AppendUint64(b, uint64(offset))
	b = be.AppendUint32(b, uint32(len(body)))
	b = be.AppendUint32(b, crc32.Checksum(body, castagnoli))
	return be.AppendUint32(b, crc32.Checksum(b[tail:], castagnoli))
}

func appendEntry(b []byte, e *Entry) []byte {
	flags := byte(0)
	if e.Exists {
		flags = 1
	}
	b = append(b, byte(len(e.Name)))
	b = append(b, e.Name...)
	b = append(b, flags)
	b = appendOptionalHeader(b, &e.Base)
	b = appendOptionalHeader(b, &e.Last)
	b = appendOptionalHeader(b, &e.Span.Straddle)
	b = appendLocation(appendLocation(b, e.BaseAt), e.End)
	b = be.AppendUint32(appendLocation(b, e.Open.Start), e.Open.Parts)
	b = be.AppendUint32(b, uint32(len(e.Span.Anchors)))
	for _, a := range e.Span.Anchors {
		b = appendLocation(walstream.AppendPosition(b, a.Pre), a.At)
	}
	b = be.AppendUint32(b, uint32(len(e.Voids)))
	for i := range e.Voids {
		b = appendLocation(appendLocation(b, e.Voids[i].From), e.Voids[i].To)
		b = appendOptionalHeader(b, &e.Voids[i].Last)
	}
	return b
}

func appendLocation(b []byte, l Location) []byte {
	return be.AppendUint64(be.AppendUint64(b, l.Seg), uint64(l.Off))
}

// ParseFooterTail parses the last [FooterTail] bytes of a file of the given size, and returns the offset,
// size and CRC of the footer's body.
func ParseFooterTail(b []byte, fileSize int64) (offset int64, size int, sum uint32, err error) {
	if len(b) != FooterTail || string(b[:8]) != footerMagic ||
		crc32.Checksum(b[:FooterTail-4], castagnoli) != be.Uint32(b[FooterTail-4:]) {
		return 0, 0, 0, fmt.Errorf("footer: %w", walstream.ErrCorrupt)
	}
	offset, size = int64(be.Uint64(b[8:])), int(be.Uint32(b[16:]))
	if size > maxFooter || offset < HeadSize || offset+int64(size)+FooterTail != fileSize {
		return 0, 0, 0, fmt.Errorf("footer: %w: wrong size", walstream.ErrCorrupt)
	}
	return offset, size, be.Uint32(b[20:]), nil
}

// ParseFooter verifies that a footer's body has the given CRC, and parses the body.
func ParseFooter(b []byte, sum uint32) ([]Entry, error) {
	if crc32.Checksum(b, castagnoli) != sum {
		return nil, fmt.Errorf("footer: %w", walstream.ErrCorrupt)
	}
	r := footerReader{b: b}
	var out []Entry
	for len(r.b) > 0 && r.err == nil {
		out = append(out, r.entry())
	}
	if r.err != nil {
		return nil, fmt.Errorf("footer: %w", r.err)
	}
	return out, nil
}

// footerReader consumes fields from b. After an error it returns zero values.
type footerReader struct {
	b   []byte
	err error
}

func (r *footerReader) entry() Entry {
	var e Entry
	e.Name = string(r.next(int(r.next(1)[0])))
	if r.err == nil && !walstream.ValidName(e.Name) {
		r.err = walstream.ErrCorrupt
	}
	e.Exists = r.next(1)[0] == 1
	e.Base, e.Last, e.Span.Straddle = r.header(), r.header(), r.header()
	e.BaseAt, e.End = r.location(), r.location()
	e.Open.Start, e.Open.Parts = r.location(), be.Uint32(r.next(4))
	for n := r.count(40); n > 0; n-- {
		e.Span.Anchors = append(e.Span.Anchors, Anchor{walstream.DecodePosition(r.next(24)), r.location()})
	}
	for n := r.count(34); n > 0; n-- {
		e.Voids = append(e.Voids, Interval{r.location(), r.location(), r.header()})
	}
	return e
}

// next consumes and returns the next n bytes.
func (r *footerReader) next(n int) []byte {
	if r.err != nil || n > len(r.b) {
		r.err = walstream.ErrCorrupt
		return make([]byte, min(n, 256))
	}
	b := r.b[:n]
	r.b = r.b[n:]
	return b
}

// count reads an element count, and checks that the remaining input can hold that many elements of at least
// size bytes.
func (r *footerReader) count(size int) int {
	n := int(be.Uint32(r.next(4)))
	if n > len(r.b)/size {
		r.err = walstream.ErrCorrupt
		return 0
	}
	return n
}

func (r *footerReader) location() Location { return parseLocation(r.next(16)) }

func (r *footerReader) header() walstream.Header {
	h, rest, err := parseOptionalHeader(r.b)
	if r.err != nil || err != nil {
		r.err = walstream.ErrCorrupt
		return walstream.Header{}
	}
	r.b = rest
	return h
}
