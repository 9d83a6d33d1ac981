package walstream

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"
)

// ErrHeader is wrapped by the errors of [Header.Validate].
var ErrHeader = errors.New("invalid transaction header")

const (
	minPageSize = 512
	maxPageSize = 65536

	// maxHeaderSize is the maximum size of an encoded header: the length byte, a 64-byte name, and the fixed
	// fields.
	maxHeaderSize = 1 + 64 + headerFixed
	headerFixed   = 1 + 4 + 4 + 8 + 24 + 24 + placeSize
	placeSize     = 16 + 8 + 8 + 8 + 4 + 8

	flagUncounted = 1 << 63
	flagDated     = 1 << 62
	// placeholderBit is set in the device number of a location that matches no file. Such a number has no flagDated.
	placeholderBit = 1 << 61
)

// Validate checks the header rules that the transaction log, the wire protocol and replicas rely on. The
// database name must be valid and the transaction kind known. The page size, page count and positions must suit
// that kind. Validate ignores Post.Checksum, which may be unknown until the pages have been read. Errors wrap
// [ErrHeader].
func (h *Header) Validate() error {
	switch {
	case !ValidName(h.Database):
		return fmt.Errorf("%w: database name %q", ErrHeader, h.Database)
	case h.PageSize != 0 && !validPageSize(h.PageSize):
		return fmt.Errorf("%w: page size %d", ErrHeader, h.PageSize)
	}
	switch h.Kind {
	case KindPages:
		return h.validatePages()
	case KindEpoch:
		if h.Post.Epoch <= h.Pre.Epoch || h.Post.TXID != h.Pre.TXID {
			return fmt.Errorf("%w: epoch record from %v to %v", ErrHeader, h.Pre, h.Post)
		}
	case KindBase:
		if !h.Pre.IsZero() {
			return fmt.Errorf("%w: base record with position %v before it", ErrHeader, h.Pre)
		}
	default:
		return fmt.Errorf("%w: kind %d", ErrHeader, h.Kind)
	}
	return nil
}

func (h *Header) validatePages() error {
	if h.PageSize == 0 || h.PageCount == 0 {
		return fmt.Errorf("%w: %d pages of %d bytes", ErrHeader, h.PageCount, h.PageSize)
	}
	if h.Post.TXID <= h.Pre.TXID || h.Post.Epoch < h.Pre.Epoch {
		return fmt.Errorf("%w: transaction from %v to %v", ErrHeader, h.Pre, h.Post)
	}
	return nil
}

func validPageSize(n uint32) bool {
	return n >= minPageSize && n <= maxPageSize && n&(n-1) == 0
}

// AppendHeader appends the encoding of h to b. The encoding is part of the versioned record format. Sizes are
// in bytes, and all numbers are big-endian:
//
//	 1  length of the database name
//	 n  database name
//	 1  kind
//	 4  page size
//	 4  page count
//	 8  time, in Unix milliseconds
//	24  position before the transaction
//	24  position after the transaction
//	16  boot ID
//	 8  device number
//	 8  inode number
//	 8  WAL salts
//	 4  WAL frame number
//	 8  WAL frame checksum
//
// Real device numbers leave the highest bits unused. Bit 63 stores h.Uncounted, and bit 62 stores h.Dated. If h.Dated is
// set, the lowest bit of the boot ID is inverted too. A version without that flag therefore reads a location from before
// a reboot, whose device number it does not compare.
func AppendHeader(b []byte, h *Header) []byte {
	be := binary.BigEndian
	b = append(b, byte(len(h.Database)))
	b = append(b, h.Database...)
	b = append(b, byte(h.Kind))
	b = be.AppendUint32(b, h.PageSize)
	b = be.AppendUint32(b, h.PageCount)
	b = be.AppendUint64(b, uint64(h.Time.UnixMilli()))
	b = AppendPosition(b, h.Pre)
	b = AppendPosition(b, h.Post)
	p := &h.WAL
	boot, device := p.BootID, p.Device&^flagUncounted
	if isReal := *p != (WALPosition{}) && device < placeholderBit; h.Dated && isReal {
		boot[len(boot)-1] ^= 1
		device |= flagDated
	}
	b = append(b, boot[:]...)
	if h.Uncounted {
		device |= flagUncounted
	}
	b = be.AppendUint64(b, device)
	b = be.AppendUint64(b, p.Inode)
	b = be.AppendUint32(b, p.Salt[0])
	b = be.AppendUint32(b, p.Salt[1])
	b = be.AppendUint32(b, p.Frame)
	b = be.AppendUint32(b, p.FrameCk[0])
	return be.AppendUint32(b, p.FrameCk[1])
}

// AppendPosition appends the 24-byte encoding of p to b: epoch, TXID and checksum, each big-endian. Several
// file formats and network protocols share this encoding.
func AppendPosition(b []byte, p Position) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(p.Epoch))
	b = binary.BigEndian.AppendUint64(b, uint64(p.TXID))
	return binary.BigEndian.AppendUint64(b, uint64(p.Checksum))
}

// ParseHeader decodes and validates a header written by [AppendHeader]. b must contain nothing else. The
// time is returned in UTC. Errors wrap [ErrCorrupt].
func ParseHeader(b []byte) (Header, error) {
	var h Header
	err := parseHeader(b, &h)
	return h, err
}

func parseHeader(b []byte, h *Header) error {
	if len(b) == 0 || len(b) != 1+int(b[0])+headerFixed {
		return fmt.Errorf("parse header of %d bytes: %w: wrong length", len(b), ErrCorrupt)
	}
	be, n := binary.BigEndian, int(b[0])
	h.Database = string(b[1 : 1+n])
	b = b[1+n:]
	h.Kind = Kind(b[0])
	h.PageSize = be.Uint32(b[1:])
	h.PageCount = be.Uint32(b[5:])
	h.Time = time.UnixMilli(int64(be.Uint64(b[9:]))).UTC()
	h.Pre = DecodePosition(b[17:])
	h.Post = DecodePosition(b[41:])
	b = b[65:]
	p := &h.WAL
	copy(p.BootID[:], b)
	device := be.Uint64(b[16:])
	p.Device, h.Uncounted = device&^flagUncounted, device&flagUncounted != 0
	if h.Dated = device&(flagDated|placeholderBit) == flagDated; h.Dated {
		p.BootID[len(p.BootID)-1] ^= 1
		p.Device &^= flagDated
	}
	p.Inode = be.Uint64(b[24:])
	p.Salt = [2]uint32{be.Uint32(b[32:]), be.Uint32(b[36:])}
	p.Frame = be.Uint32(b[40:])
	p.FrameCk = [2]uint32{be.Uint32(b[44:]), be.Uint32(b[48:])}
	if err := h.Validate(); err != nil {
		return fmt.Errorf("parse header: %w: %w", ErrCorrupt, err)
	}
	return nil
}

// DecodePosition is the inverse of [AppendPosition]. It reads the first 24 bytes of b, and panics if b is
// shorter.
func DecodePosition(b []byte) Position {
	be := binary.BigEndian
	return Position{Epoch(be.Uint64(b)), TXID(be.Uint64(b[8:])), Checksum(be.Uint64(b[16:]))}
}
