package ltxfile

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/pierrec/lz4/v4"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Errors for invalid files.
var (
	// ErrNotLTX means that the file does not start with the LTX magic.
	ErrNotLTX = errors.New("not an LTX file")
	// ErrVersion means that the file's header has an unknown format version or unknown flags.
	ErrVersion = errors.New("unsupported LTX file version")
	// ErrTruncated means that the file ends prematurely. A damaged length field can cause the same error.
	ErrTruncated = errors.New("LTX file is truncated")
	// ErrCorrupt means that the file's structure or checksum is invalid.
	ErrCorrupt = errors.New("LTX file is damaged")
)

// The lengths of a file's parts, in bytes.
const (
	HeaderSize  = 100
	TrailerSize = 16
	// EndSize is the number of trailing bytes that [FindEnd] needs.
	EndSize = indexLengthSize + TrailerSize

	frameHeaderSize = 6
	frameLengthSize = 4
	endMarkSize     = frameHeaderSize
	indexLengthSize = 8
	minSize         = HeaderSize + endMarkSize + 1 + EndSize
)

const (
	magic          = "LTX1"
	flagNoChecksum = 1 << 1
	frameFlagBlock = 1 << 0
)

// Header is the header of an LTX file, which covers transactions Min to Max. It is comparable.
type Header struct {
	PageSize uint32 // size of a database page, in bytes
	Commit   uint32 // size of the database in pages, after the file's last transaction
	Min, Max walstream.TXID
	Time     time.Time // commit time of the file's last transaction, stored with millisecond precision
	// The Checksums field is true if the file records the database's checksum before and after its
	// transactions. The LTX format makes these checksums optional. Files written by lsnode or Litestream omit
	// them, but files from other tools may have them.
	Checksums bool
}

// ParseHeader parses the first [HeaderSize] bytes of a file. Errors wrap one of this package's errors.
func ParseHeader(b []byte) (Header, error) {
	if len(b) < HeaderSize {
		return Header{}, fmt.Errorf("read header: %w: %d bytes", ErrTruncated, len(b))
	}
	if string(b[:3]) != magic[:3] {
		return Header{}, fmt.Errorf("read header: %w", ErrNotLTX)
	}
	flags := binary.BigEndian.Uint32(b[4:])
	if string(b[:4]) != magic || flags&^flagNoChecksum != 0 {
		return Header{},
			fmt.Errorf("read header: %w: %q, flags %#x; this binary supports %q, flags %#x; restore with a newer lsnode",
				ErrVersion, b[:4], flags, magic, flagNoChecksum)
	}
	h := Header{
		PageSize:  binary.BigEndian.Uint32(b[8:]),
		Commit:    binary.BigEndian.Uint32(b[12:]),
		Min:       walstream.TXID(binary.BigEndian.Uint64(b[16:])),
		Max:       walstream.TXID(binary.BigEndian.Uint64(b[24:])),
		Time:      time.UnixMilli(int64(binary.BigEndian.Uint64(b[32:]))).UTC(),
		Checksums: flags&flagNoChecksum == 0,
	}
	if !sqlitefile.ValidPageSize(h.PageSize) || h.Commit > pagesum.MaxPages || h.Min == 0 || h.Min > h.Max {
		return Header{}, fmt.Errorf("read header: %w: %d pages of %d bytes, transactions %s to %s", ErrCorrupt, h.Commit,
			h.PageSize, h.Min, h.Max)
	}
	return h, nil
}

// allowsPage reports whether the page number no is valid as the next page of a file with this header. It must
// be greater than prev, within the database's size, and not SQLite's lock-byte page.
func (h Header) allowsPage(no, prev uint32) bool {
	return no > prev && no <= h.Commit && no != sqlitefile.LockBytePage(h.PageSize)
}

// maxFrame returns the maximum length of a valid frame (one compressed page with its header), in bytes.
func (h Header) maxFrame() int64 {
	// Older files wrap each page in an LZ4 frame, which adds up to 31 bytes: 15 for the LZ4 header, and 16 for
	// the block length, the end mark and two optional checksums.
	return frameHeaderSize + 31 + int64(lz4.CompressBlockBound(int(h.PageSize)))
}

// FindEnd returns the offset of the end mark, the six zero bytes between the last page frame and the index. b
// holds the last [EndSize] bytes of a file of the given size. Errors wrap [ErrTruncated].
func FindEnd(b []byte, size int64) (int64, error) {
	if len(b) != EndSize || size < minSize {
		return 0, fmt.Errorf("read trailer: %w: %d bytes", ErrTruncated, size)
	}
	length := binary.BigEndian.Uint64(b)
	room := size - HeaderSize - endMarkSize - EndSize
	if length < 1 || length > uint64(room) {
		return 0, fmt.Errorf("read trailer: %w or damaged: index of %d bytes in a file of %d bytes", ErrTruncated, length, size)
	}
	return HeaderSize + room - int64(length), nil
}
