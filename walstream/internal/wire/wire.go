// Package wire holds what the live stream's messages and the pull protocol's frames are
// made of. All numbers are big-endian.
package wire

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/lsnode/lsnode/walstream"
)

// MaxMessage bounds a live message and the payload of a frame of the pull
// protocol: the longest record with what surrounds it.
const MaxMessage = walstream.MaxRecordSize + 1024

// Damaged bytes and later versions are told by the sentinels of the records:
// walstream.ErrCorrupt, walstream.ErrVersion.

// CRC returns the CRC-32C of some bytes.
func CRC(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }

// AppendName appends a string of at most 255 bytes, its length before it.
func AppendName(b []byte, s string) []byte {
	return append(append(b, byte(len(s))), s...)
}

// Reader takes values off a byte slice. After the first that isn't there it
// returns zeros, and Err is set; it wraps walstream.ErrCorrupt.
type Reader struct {
	B   []byte
	Err error
}

// Take returns the next n bytes, nil if there aren't so many.
func (r *Reader) Take(n int) []byte {
	if r.Err != nil {
		return nil
	}
	if n > len(r.B) {
		r.Err = fmt.Errorf("%w: %d bytes missing", walstream.ErrCorrupt, n-len(r.B))
		return nil
	}
	p := r.B[:n:n]
	r.B = r.B[n:]
	return p
}

// U8 takes one byte.
func (r *Reader) U8() byte {
	if p := r.Take(1); p != nil {
		return p[0]
	}
	return 0
}

// U16 takes a number of two bytes.
func (r *Reader) U16() uint16 {
	if p := r.Take(2); p != nil {
		return binary.BigEndian.Uint16(p)
	}
	return 0
}

// U32 takes a number of four bytes.
func (r *Reader) U32() uint32 {
	if p := r.Take(4); p != nil {
		return binary.BigEndian.Uint32(p)
	}
	return 0
}

// U64 takes a number of eight bytes.
func (r *Reader) U64() uint64 {
	if p := r.Take(8); p != nil {
		return binary.BigEndian.Uint64(p)
	}
	return 0
}

// Position takes what [walstream.AppendPosition] wrote.
func (r *Reader) Position() walstream.Position {
	return walstream.Position{
		Epoch:    walstream.Epoch(r.U64()),
		TXID:     walstream.TXID(r.U64()),
		Checksum: walstream.Checksum(r.U64()),
	}
}

// Database takes a database's name with its length before it.
func (r *Reader) Database() string {
	s := string(r.Take(int(r.U8())))
	if r.Err == nil && !walstream.ValidName(s) {
		r.Err = fmt.Errorf("%w: database name %q", walstream.ErrCorrupt, s)
	}
	return s
}

// End returns the first error, or one if bytes are left over.
func (r *Reader) End() error {
	if r.Err == nil && len(r.B) > 0 {
		r.Err = fmt.Errorf("%w: %d bytes too many", walstream.ErrCorrupt, len(r.B))
	}
	return r.Err
}
