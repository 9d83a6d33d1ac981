package walstream

import (
	"encoding/binary"
	"slices"

	"github.com/pierrec/lz4/v4"
)

// Packer encodes database pages for transaction records and for the pull protocol, with which a node fetches
// missing data. Each page has this format, with sizes in bytes:
//
//	page number (4)  length, with the highest bit set for an LZ4 block (4)  data
//
// After a run of incompressible pages, such as encrypted or random data, a Packer tries to compress only an
// occasional page until one shrinks. The zero value is ready to use. A Packer is not safe for concurrent use.
type Packer struct {
	lz4    lz4.Compressor
	failed int // consecutive compression attempts that failed
	skip   int // pages left to store without trying to compress them
}

const (
	// packMaxFailures is how many pages in a row may fail to compress. After that, Append tries compression
	// only on an occasional page, until it succeeds again.
	packMaxFailures = 16
	packMinSavings  = 8  // compression must save at least 1/8 of the page
	packSkip        = 15 // pages to store uncompressed between compression attempts after repeated failures
)

// Reset forgets earlier compression failures, so that Append tries to compress the next page.
func (p *Packer) Reset() { p.failed, p.skip = 0, 0 }

// Append appends a page to b, with its number and length, and returns the extended slice. It may compress the
// data.
func (p *Packer) Append(b []byte, no uint32, data []byte) []byte {
	b = binary.BigEndian.AppendUint32(b, no)
	b = binary.BigEndian.AppendUint32(b, uint32(len(data)))
	if p.skip > 0 {
		p.skip--
		return append(b, data...)
	}
	start := len(b)
	b = slices.Grow(b, len(data))[:start+len(data)]
	// CompressBlock returns 0 if the result does not fit in the destination.
	n, err := p.lz4.CompressBlock(data, b[start:start+len(data)-len(data)/packMinSavings])
	if err == nil && n > 0 {
		p.failed = 0
		binary.BigEndian.PutUint32(b[start-4:], uint32(n)|lz4Bit)
		return b[:start+n]
	}
	if p.failed++; p.failed >= packMaxFailures {
		p.skip = packSkip
	}
	copy(b[start:], data)
	return b
}

// Unpack decodes the pages that a [Packer] appended to b and calls f for each one. The data passed to f is
// valid only during that call. Page numbers must ascend, must be greater than the "after" argument, and must
// not exceed the "count" argument.
//
// Unpack returns the last page number, or the "after" argument if b is empty. An error either comes from f or
// wraps [ErrCorrupt].
func Unpack(b []byte, pageSize, after, count uint32, f func(no uint32, data []byte) error) (uint32, error) {
	r := Record{Header: Header{PageSize: pageSize, PageCount: count}, pages: b, maxNo: after}
	if err := r.checkPages(); err != nil {
		return 0, err
	}
	for p, err := range r.Pages {
		if err == nil {
			err = f(p.No, p.Data)
		}
		if err != nil {
			return 0, err
		}
	}
	return r.maxNo, nil
}
