package walstream

import (
	"encoding/binary"
	"slices"

	"github.com/pierrec/lz4/v4"
)

// Packer writes pages as records hold them, and frames of the pull protocol:
//
//	page number (4)  length, highest bit: LZ4 block, else raw (4)  data
//
// Where page after page does not get much smaller, being compressed, encrypted or
// random, it tries only a few of them until one does. The zero value is ready. One
// goroutine uses it.
type Packer struct {
	lz4    lz4.Compressor
	failed int // pages tried since the last that got smaller
	skip   int // pages not to try
}

const (
	packPatience = 16 // pages that must fail in a row before any is skipped
	packWorth    = 8  // the part of a page that must be saved
	packSkip     = 15 // pages skipped after each one that fails from then on
)

// Reset forgets what earlier pages were like.
func (p *Packer) Reset() { p.failed, p.skip = 0, 0 }

// Append appends a page to b.
func (p *Packer) Append(b []byte, no uint32, data []byte) []byte {
	b = binary.BigEndian.AppendUint32(b, no)
	b = binary.BigEndian.AppendUint32(b, uint32(len(data)))
	if p.skip > 0 {
		p.skip--
		return append(b, data...)
	}
	start := len(b)
	b = slices.Grow(b, len(data))[:start+len(data)]
	// The compressor gives up, returning 0, where the room does not suffice.
	n, err := p.lz4.CompressBlock(data, b[start:start+len(data)-len(data)/packWorth])
	if err == nil && n > 0 {
		p.failed = 0
		binary.BigEndian.PutUint32(b[start-4:], uint32(n)|lz4Bit)
		return b[:start+n]
	}
	if p.failed++; p.failed >= packPatience {
		p.skip = packSkip
	}
	copy(b[start:], data)
	return b
}

// Unpack calls f for each page that a [Packer] has appended to b; data is valid during the call. Page
// numbers must ascend from after on, up to count. It returns the last one. Errors are f's, or wrap
// [ErrCorrupt].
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
