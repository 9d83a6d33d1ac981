package format

import (
	"fmt"
	"hash/crc32"

	"github.com/lsnode/lsnode/walstream"
)

// A sealed segment ends in a footer: the index of the segment, so that the
// segment need not be scanned at the next start. It is written once the records
// are durable and only an optimisation: a torn or missing one is nothing lost.
//
//	┌──────────────────────────────┬───────────┬─────────┬─────────┬─────────┐
//	│ footer body                  │ "LSLGFOOT"│offset (8)│size (4) │CRC of body (4), of the 24 before (4) │
//	└──────────────────────────────┴───────────┴─────────┴─────────┴─────────┘
//
// The body is, for each database of which something ended in the segment, or a
// transaction goes on in the next one:
//
//	name, as a length (1) and bytes; flags (1): the database exists after it
//	base header, last header, straddle header, each with a length (2)
//	location of the base (16), end of the last record (16)
//	a transaction that goes on: location (16), number of records so far (4)
//	number of anchors (4), each: position before (24), location (16)
//	number of voids in the segment (4), each: from (16), to (16), header
const (
	footerMagic = "LSLGFOOT"
	// FooterTail is the length of what follows a footer's body.
	FooterTail = 28
	// maxFooter bounds what a reader makes room for.
	maxFooter = 256 << 20
)

// Interval is a stretch of the log in which nothing of a database counts.
type Interval struct {
	From, To Location
	Last     walstream.Header // of the last transaction before it
}

// Span is what one segment holds of one database: transactions that end in it.
type Span struct {
	// Anchors are the beginnings of some of them, the first among them. The
	// first may lie in an earlier segment; Straddle is its header then.
	Anchors  []Anchor
	Straddle walstream.Header
}

// Anchor is where the first record of a transaction is.
type Anchor struct {
	Pre walstream.Position
	At  Location
}

// Entry is one database in a footer: its state where the segment ends.
type Entry struct {
	Name        string
	Exists      bool             // it has a log there
	Base, Last  walstream.Header // before its oldest transaction; of its last
	BaseAt, End Location         // what lies before or after does not count
	Span        Span
	Voids       []Interval // in the segment
	Open        Partial    // zero: none
}

// Partial is a transaction of which some records are written.
type Partial struct {
	Start Location // of the first
	Parts uint32
}

// AppendFooter appends the footer whose body begins at the given offset of the
// file.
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

// ParseFooterTail reads the last bytes of a file of the given size and returns
// where the footer's body is.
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

// ParseFooter parses a footer's body, of which the CRC is known.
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

// footerReader reads fields off b; after an error it returns zeros.
type footerReader struct {
	b   []byte
	err error
}

func (r *footerReader) entry() Entry {
	var e Entry
	e.Name = string(r.take(int(r.take(1)[0])))
	if r.err == nil && !walstream.ValidName(e.Name) {
		r.err = walstream.ErrCorrupt
	}
	e.Exists = r.take(1)[0] == 1
	e.Base, e.Last, e.Span.Straddle = r.header(), r.header(), r.header()
	e.BaseAt, e.End = r.location(), r.location()
	e.Open.Start, e.Open.Parts = r.location(), be.Uint32(r.take(4))
	for n := r.count(40); n > 0; n-- {
		e.Span.Anchors = append(e.Span.Anchors, Anchor{walstream.DecodePosition(r.take(24)), r.location()})
	}
	for n := r.count(34); n > 0; n-- {
		e.Voids = append(e.Voids, Interval{r.location(), r.location(), r.header()})
	}
	return e
}

// take returns the next n bytes.
func (r *footerReader) take(n int) []byte {
	if r.err != nil || n > len(r.b) {
		r.err = walstream.ErrCorrupt
		return make([]byte, min(n, 256))
	}
	b := r.b[:n]
	r.b = r.b[n:]
	return b
}

// count returns a number of things of at least size bytes each, all of which
// must still follow.
func (r *footerReader) count(size int) int {
	n := int(be.Uint32(r.take(4)))
	if n > len(r.b)/size {
		r.err = walstream.ErrCorrupt
		return 0
	}
	return n
}

func (r *footerReader) location() Location { return parseLocation(r.take(16)) }

func (r *footerReader) header() walstream.Header {
	h, rest, err := parseOptionalHeader(r.b)
	if r.err != nil || err != nil {
		r.err = walstream.ErrCorrupt
		return walstream.Header{}
	}
	r.b = rest
	return h
}
