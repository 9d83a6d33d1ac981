// Package wire provides the encoding primitives shared by two network protocols: package stream pushes commits
// to followers, and package pull fetches data on request. All numbers are big-endian.
package wire

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/lsnode/lsnode/walstream"
)

// MaxMessage is the maximum size in bytes of one network message, or frame payload, in packages stream and
// pull. It leaves room for the largest transaction record plus protocol overhead.
const MaxMessage = walstream.MaxRecordSize + 1024

// Packages stream and pull both report damaged input with walstream.ErrCorrupt, and unsupported versions with
// walstream.ErrVersion.

// CRC returns the CRC-32C of b.
func CRC(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }

// AppendName appends s, which must be at most 255 bytes long, with a one-byte length prefix.
func AppendName(b []byte, s string) []byte {
	return append(append(b, byte(len(s))), s...)
}

// Reader decodes values from the front of B. If B is too short, it sets Err, which wraps
// walstream.ErrCorrupt, and returns zero values from then on.
type Reader struct {
	B   []byte
	Err error
}

// Next consumes and returns the next n bytes. It returns nil if fewer remain or an earlier read failed.
func (r *Reader) Next(n int) []byte {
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

// U8 reads one byte.
func (r *Reader) U8() byte {
	if p := r.Next(1); p != nil {
		return p[0]
	}
	return 0
}

// U16 reads a 16-bit integer.
func (r *Reader) U16() uint16 {
	if p := r.Next(2); p != nil {
		return binary.BigEndian.Uint16(p)
	}
	return 0
}

// U32 reads a 32-bit integer.
func (r *Reader) U32() uint32 {
	if p := r.Next(4); p != nil {
		return binary.BigEndian.Uint32(p)
	}
	return 0
}

// U64 reads a 64-bit integer.
func (r *Reader) U64() uint64 {
	if p := r.Next(8); p != nil {
		return binary.BigEndian.Uint64(p)
	}
	return 0
}

// Uvarint reads an unsigned varint, which must not exceed limit.
func (r *Reader) Uvarint(limit uint64) uint64 {
	if r.Err != nil {
		return 0
	}
	v, n := binary.Uvarint(r.B)
	if n <= 0 || v > limit {
		r.Err = fmt.Errorf("%w: a number is truncated or exceeds %d", walstream.ErrCorrupt, limit)
		return 0
	}
	r.B = r.B[n:]
	return v
}

// Position reads a position written by [walstream.AppendPosition].
func (r *Reader) Position() walstream.Position {
	return walstream.Position{
		Epoch:    walstream.Epoch(r.U64()),
		TXID:     walstream.TXID(r.U64()),
		Checksum: walstream.Checksum(r.U64()),
	}
}

// Database reads and validates a length-prefixed database name.
func (r *Reader) Database() string {
	s := string(r.Next(int(r.U8())))
	if r.Err == nil && !walstream.ValidName(s) {
		r.Err = fmt.Errorf("%w: database name %q", walstream.ErrCorrupt, s)
	}
	return s
}

// End returns the first decoding error, or an error if unread bytes remain.
func (r *Reader) End() error {
	if r.Err == nil && len(r.B) > 0 {
		r.Err = fmt.Errorf("%w: %d trailing bytes", walstream.ErrCorrupt, len(r.B))
	}
	return r.Err
}
