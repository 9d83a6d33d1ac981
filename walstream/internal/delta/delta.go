// Package delta encodes a transaction as the difference between its pages and their previous images.
//
//	primary:   Collect ─▶ Source ─▶ Encode ─┐
//	                                        ▼
//	follower:  Txn ◀─ Rebuild ◀─ Delta ◀─ Parse
//
// The pages are compressed with zstd, and their previous images are the dictionary. An XOR of the two images
// would be several times larger, because SQLite moves bytes within a page. All pages share one dictionary,
// because a B-tree split also moves cells between pages.
//
// Invariants:
//
//   - Each delta stands alone. It needs only the database at the transaction's start position, so neither side
//     keeps state between transactions.
//   - Rebuild returns a transaction only if its pages give the database the expected checksum.
//   - Parse and Rebuild allocate little more than twice [MaxBytes], whatever the input.
//
// Deltas exist only on the network and in a [History]. The transaction log and the archive store whole pages.
package delta

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/internal/wire"
)

// MaxBytes limits the total size of the pages in one delta, before compression.
const MaxBytes = 4 << 20

// ErrTooLarge means that a transaction exceeds [MaxBytes], or that its delta exceeds the caller's limit.
var ErrTooLarge = errors.New("transaction too large for a delta")

// PageReader reads a page as it was before the transaction into buf, which is one page long. It returns false
// if that image is not available.
type PageReader = func(no uint32, buf []byte) bool

// A delta has this layout. Sizes are in bytes, and "v" is an unsigned varint:
//
//	v  flags
//	v  page size
//	v  database size in pages
//	v  time, in Unix milliseconds
//	v  epoch before the transaction    v  increase of the epoch
//	v  TXID before the transaction     v  increase of the TXID
//	8  checksum before the transaction 8  checksum after it
//	v  number of pages
//	v  for each page: distance from the preceding page number, times 2, plus 1 if it is in the dictionary
//	   one zstd frame with all pages
//	4  CRC-32C of all preceding bytes, XORed with the hash of the database name
//
// The database name is omitted, because the NATS subject already contains it.
const (
	flagUncounted = 1 << iota
	flagCaptured  // the transaction has a location in the primary's WAL
	flagsEnd
)

// capturedWALPosition replaces the transaction's location in the primary's WAL, which would add a fifth to a small
// delta. Followers only use the location to distinguish applications' commits from lsnode's own, which have
// none. The value matches no file on any host.
var capturedWALPosition = walstream.WALPosition{Device: math.MaxInt64, Inode: math.MaxUint64}

// entry describes one page of a delta.
type entry struct {
	no     uint32
	inDict bool // the page's previous image is in the dictionary
}

func appendHeader(b []byte, h *walstream.Header, entries []entry) []byte {
	var flags uint64
	if h.Uncounted {
		flags |= flagUncounted
	}
	if h.WAL != (walstream.WALPosition{}) {
		flags |= flagCaptured
	}
	for _, v := range []uint64{
		flags, uint64(h.PageSize), uint64(h.PageCount), uint64(h.Time.UnixMilli()),
		uint64(h.Pre.Epoch), uint64(h.Post.Epoch - h.Pre.Epoch), uint64(h.Pre.TXID), uint64(h.Post.TXID - h.Pre.TXID),
	} {
		b = binary.AppendUvarint(b, v)
	}
	b = binary.BigEndian.AppendUint64(b, uint64(h.Pre.Checksum))
	b = binary.BigEndian.AppendUint64(b, uint64(h.Post.Checksum))
	b = binary.AppendUvarint(b, uint64(len(entries)))
	last := uint32(0)
	for _, e := range entries {
		v := uint64(e.no-last) << 1
		if e.inDict {
			v |= 1
		}
		b, last = binary.AppendUvarint(b, v), e.no
	}
	return b
}

// Delta is a received transaction whose pages are still compressed.
type Delta struct {
	Header  walstream.Header
	entries []entry
	frame   []byte
}

// Parse decodes a delta of the named database, without decompressing its pages. The result aliases b. Errors
// wrap [walstream.ErrCorrupt].
func Parse(database string, b []byte) (*Delta, error) {
	end := len(b) - 4
	if end < 0 || wire.CRC(b[:end])^walstream.NameHash(database) != binary.BigEndian.Uint32(b[end:]) {
		return nil, fmt.Errorf("parse delta: %w: checksum mismatch", walstream.ErrCorrupt)
	}
	r := &wire.Reader{B: b[:end]}
	d := &Delta{Header: readHeader(r, database)}
	h := &d.Header
	if err := h.Validate(); err != nil {
		return nil, fmt.Errorf("parse delta: %w: %w", walstream.ErrCorrupt, errors.Join(r.Err, err))
	}
	// Each entry takes at least one byte, so a short message cannot cause a large allocation.
	d.entries = make([]entry, r.Uvarint(min(uint64(MaxBytes/h.PageSize), uint64(len(r.B)))))
	last := uint32(0)
	for i := range d.entries {
		v := r.Uvarint(uint64(h.PageCount-last)<<1 | 1)
		if v < 2 {
			return nil, fmt.Errorf("parse delta: %w: invalid page number after page %d", walstream.ErrCorrupt, last)
		}
		last += uint32(v >> 1)
		d.entries[i] = entry{no: last, inDict: v&1 != 0}
	}
	if r.Err != nil {
		return nil, fmt.Errorf("parse delta: %w", r.Err)
	}
	d.frame = r.B
	return d, nil
}

func readHeader(r *wire.Reader, database string) walstream.Header {
	flags := r.Uvarint(flagsEnd - 1)
	h := walstream.Header{Database: database, Kind: walstream.KindPages, Uncounted: flags&flagUncounted != 0}
	if flags&flagCaptured != 0 {
		h.WAL = capturedWALPosition
	}
	h.PageSize, h.PageCount = uint32(r.Uvarint(math.MaxUint32)), uint32(r.Uvarint(math.MaxUint32))
	h.Time = time.UnixMilli(int64(r.Uvarint(math.MaxUint64))).UTC()
	h.Pre.Epoch = walstream.Epoch(r.Uvarint(math.MaxUint64))
	h.Post.Epoch = h.Pre.Epoch + walstream.Epoch(r.Uvarint(math.MaxUint64))
	h.Pre.TXID = walstream.TXID(r.Uvarint(math.MaxUint64))
	h.Post.TXID = h.Pre.TXID + walstream.TXID(r.Uvarint(math.MaxUint64))
	h.Pre.Checksum, h.Post.Checksum = walstream.Checksum(r.U64()), walstream.Checksum(r.U64())
	return h
}
