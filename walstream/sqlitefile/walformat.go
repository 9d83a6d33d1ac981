package sqlitefile

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
)

// These constants are the sizes in bytes of the headers in the -wal file.
const (
	WALHeaderSize   = 32
	FrameHeaderSize = 24
)

const (
	walMagic   = 0x377f0682 // the lowest bit is set if checksums are big-endian
	walVersion = 3007000
)

// ErrWALHeader is wrapped by errors from [ParseWALHeader]. SQLite treats a WAL with an invalid header as
// empty.
var ErrWALHeader = errors.New("not a valid WAL header")

// Cksum is the running checksum stored in the WAL header and in every frame. It is comparable.
type Cksum [2]uint32

// Salt is the pair of numbers that identifies a generation of a WAL; it changes at each restart. It is
// comparable. Both numbers are always decoded as big-endian, even from the wal-index.
type Salt [2]uint32

// Checksum adds data to the running checksum c. The length of data should be a multiple of 8; any remainder is
// ignored. The big argument selects big-endian byte order for reading data; see [WALHeader.BigEndian].
func Checksum(big bool, c Cksum, data []byte) Cksum {
	s1, s2 := c[0], c[1]
	if big {
		for ; len(data) >= 8; data = data[8:] {
			v := binary.BigEndian.Uint64(data)
			s1 += uint32(v>>32) + s2
			s2 += uint32(v) + s1
		}
		return Cksum{s1, s2}
	}
	for ; len(data) >= 8; data = data[8:] {
		v := binary.LittleEndian.Uint64(data)
		s1 += uint32(v) + s2
		s2 += uint32(v>>32) + s1
	}
	return Cksum{s1, s2}
}

// NativeBigEndian reports whether this host is big-endian. A WAL created on this host uses the host's byte
// order for its checksums.
func NativeBigEndian() bool {
	return binary.NativeEndian.Uint16([]byte{0, 1}) == 1
}

// WALHeader is the header of a -wal file. It is comparable.
type WALHeader struct {
	BigEndian     bool // the checksums use big-endian byte order
	PageSize      uint32
	CheckpointSeq uint32 // restart counter; unreliable, because each connection counts separately
	Salt          Salt
	Cksum         Cksum // checksum of the header, which the first frame's checksum continues
}

// ParseWALHeader reads and checks the first [WALHeaderSize] bytes of a -wal file.
// Errors wrap [ErrWALHeader].
func ParseWALHeader(b []byte) (WALHeader, error) {
	if len(b) < WALHeaderSize {
		return WALHeader{}, fmt.Errorf("read WAL header: %d bytes: %w", len(b), ErrWALHeader)
	}
	magic := binary.BigEndian.Uint32(b)
	if magic&^1 != walMagic {
		return WALHeader{}, fmt.Errorf("read WAL header: magic %08x: %w", magic, ErrWALHeader)
	}
	if v := binary.BigEndian.Uint32(b[4:]); v != walVersion {
		return WALHeader{}, fmt.Errorf("read WAL header: version %d: %w", v, ErrWALHeader)
	}
	h := WALHeader{
		BigEndian:     magic&1 != 0,
		PageSize:      binary.BigEndian.Uint32(b[8:]),
		CheckpointSeq: binary.BigEndian.Uint32(b[12:]),
		Salt:          Salt(be32pair(b[16:])),
		Cksum:         Cksum(be32pair(b[24:])),
	}
	if !ValidPageSize(h.PageSize) {
		return WALHeader{}, fmt.Errorf("read WAL header: page size %d: %w", h.PageSize, ErrWALHeader)
	}
	if Checksum(h.BigEndian, Cksum{}, b[:24]) != h.Cksum {
		return WALHeader{}, fmt.Errorf("read WAL header: checksum: %w", ErrWALHeader)
	}
	return h, nil
}

// Append appends the [WALHeaderSize] bytes of the encoded header to b. It computes and also returns the
// checksum; h.Cksum is ignored.
func (h WALHeader) Append(b []byte) ([]byte, Cksum) {
	start, magic := len(b), uint32(walMagic)
	if h.BigEndian {
		magic |= 1
	}
	for _, v := range [...]uint32{magic, walVersion, h.PageSize, h.CheckpointSeq, h.Salt[0], h.Salt[1]} {
		b = binary.BigEndian.AppendUint32(b, v)
	}
	c := Checksum(h.BigEndian, Cksum{}, b[start:])
	b = binary.BigEndian.AppendUint32(b, c[0])
	return binary.BigEndian.AppendUint32(b, c[1]), c
}

// FrameHeader is the header of one frame. It is comparable.
type FrameHeader struct {
	PageNo    uint32
	PageCount uint32 // database size in pages after the commit; 0 if not a commit frame
	Salt      Salt
	Cksum     Cksum // running checksum of the WAL header and all frames up to this one
}

// IsCommit reports whether the frame is the last of its transaction.
func (f FrameHeader) IsCommit() bool { return f.PageCount != 0 }

// ParseFrameHeader decodes the [FrameHeaderSize] bytes that precede a page in the -wal. It does not
// validate them, because that requires the WAL's salts and the previous frame's checksum; see
// [FrameHeader.Next]. It returns the zero header if b is too short.
func ParseFrameHeader(b []byte) FrameHeader {
	if len(b) < FrameHeaderSize {
		return FrameHeader{}
	}
	return FrameHeader{
		PageNo:    binary.BigEndian.Uint32(b),
		PageCount: binary.BigEndian.Uint32(b[4:]),
		Salt:      Salt(be32pair(b[8:])),
		Cksum:     Cksum(be32pair(b[16:])),
	}
}

// Next computes this frame's expected checksum from its page and from prev, the checksum of the previous
// frame or the WAL header. The frame is valid if its page number is not 0, its salt matches the WAL
// header's, and its Cksum equals the result.
func (f FrameHeader) Next(big bool, prev Cksum, page []byte) Cksum {
	var b [8]byte
	binary.BigEndian.PutUint32(b[:], f.PageNo)
	binary.BigEndian.PutUint32(b[4:], f.PageCount)
	return Checksum(big, Checksum(big, prev, b[:]), page)
}

// Append appends the [FrameHeaderSize] bytes of the encoded header to b, without recomputing the checksum.
func (f FrameHeader) Append(b []byte) []byte {
	for _, v := range [...]uint32{f.PageNo, f.PageCount, f.Salt[0], f.Salt[1], f.Cksum[0], f.Cksum[1]} {
		b = binary.BigEndian.AppendUint32(b, v)
	}
	return b
}

// FrameOffset returns the offset of a frame's header in the -wal. Frames are numbered from 1, so the offset
// of frame n+1 is the length of a WAL with n frames.
func FrameOffset(frame, pageSize uint32) int64 {
	return WALHeaderSize + int64(frame-1)*int64(pageSize+FrameHeaderSize)
}

func be32pair(b []byte) [2]uint32 {
	return [2]uint32{binary.BigEndian.Uint32(b), binary.BigEndian.Uint32(b[4:])}
}

// hostFromBE converts v from big-endian to the host's byte order, like ntohl in C. It is its own inverse.
func hostFromBE(v uint32) uint32 {
	if NativeBigEndian() {
		return v
	}
	return bits.ReverseBytes32(v)
}
