package ltxfile

import (
	"hash/crc32"
	"hash/crc64"

	"github.com/lsnode/lsnode/walstream/pagesum"
)

var (
	isoTable        = crc64.MakeTable(crc64.ISO)
	castagnoliTable = crc32.MakeTable(crc32.Castagnoli)

	iso        = field{one: 1 << 63, poly: crc64.ISO}
	castagnoli = field{one: 1 << 31, poly: crc32.Castagnoli}
)

// Sums holds the checksums of a section of an LTX file. [Sums.Then] combines the Sums of adjacent sections. The
// zero value represents an empty section. Sums values are comparable.
type Sums struct {
	// content is the CRC-64/ISO of the data with its pages uncompressed, as in the LTX file checksum.
	content       uint64
	contentLength int64
	raw           uint32 // CRC-32C of the bytes as they are stored, with the pages compressed
	rawLength     int64
}

// Raw returns the CRC-32C of the data as it is stored in the file, without decompressing the pages.
func (s Sums) Raw() uint32 { return s.raw }

// Sums.Then combines the checksums of two adjacent sections of a file into the checksums of both together. The
// receiver describes the first section, and the argument describes the second.
func (s Sums) Then(next Sums) Sums {
	return Sums{
		content:       iso.mul(s.content, iso.shift(next.contentLength)) ^ next.content,
		contentLength: s.contentLength + next.contentLength,
		raw:           uint32(castagnoli.mul(uint64(s.raw), castagnoli.shift(next.rawLength))) ^ next.raw,
		rawLength:     s.rawLength + next.rawLength,
	}
}

// add updates both the CRC-64 of the uncompressed content and the CRC-32C of the stored bytes. Use it for bytes
// that are stored without compression, such as the header or index.
func (s *Sums) add(b []byte) {
	s.addContent(b)
	s.addRaw(b)
}

func (s *Sums) addContent(b []byte) {
	s.content = pagesum.ISO(s.content, b)
	s.contentLength += int64(len(b))
}

func (s *Sums) addRaw(b []byte) {
	s.raw = crc32.Update(s.raw, castagnoliTable, b)
	s.rawLength += int64(len(b))
}

// field implements arithmetic modulo a CRC polynomial, with the bits in reversed order. It is used to
// combine the CRCs of adjacent sections: the first CRC is multiplied by x^(8n), where n is the second
// section's length in bytes, and XORed with the second CRC. Source: zlib's crc32_combine, by Mark Adler.
type field struct {
	// The polynomial 1. The bits are in reversed order, so this is 1<<31 for a 32-bit CRC.
	one  uint64
	poly uint64
}

func (f field) mul(a, b uint64) uint64 {
	var product uint64
	for bit := f.one; bit != 0 && a&(bit|(bit-1)) != 0; bit >>= 1 {
		if a&bit != 0 {
			product ^= b
		}
		b = f.timesX(b)
	}
	return product
}

func (f field) timesX(a uint64) uint64 {
	if a&1 != 0 {
		return a>>1 ^ f.poly
	}
	return a >> 1
}

// shift returns x^(8n) modulo the polynomial. Multiplying a CRC by this factor prepares it for combining
// with the CRC of n further bytes.
func (f field) shift(n int64) uint64 {
	result, square := f.one, f.one>>8
	for ; n > 0; n >>= 1 {
		if n&1 != 0 {
			result = f.mul(result, square)
		}
		square = f.mul(square, square)
	}
	return result
}

// shifter speeds up combining a CRC with the CRC of the n bytes that follow, for one fixed n. That requires
// multiplying the first CRC by x^(8n) modulo the CRC polynomial. shifter precomputes the products, in one
// lookup table for each byte of the CRC.
type shifter [8][256]uint64

func newShifter(f field, n int64) *shifter {
	factor, s := f.shift(n), new(shifter)
	for i := range s {
		for bit := range 8 {
			product := f.mul(1<<(8*i+bit), factor)
			// Fill in the table entries whose highest set bit is this one. Multiplication distributes over XOR,
			// so the entry for 0b101, for example, is the entry for 0b100 XOR the entry for 0b001.
			for b := range 1 << bit {
				s[i][1<<bit|b] = product ^ s[i][b]
			}
		}
	}
	return s
}

func (s *shifter) mul(a uint64) uint64 {
	return s[0][byte(a)] ^ s[1][byte(a>>8)] ^ s[2][byte(a>>16)] ^ s[3][byte(a>>24)] ^
		s[4][byte(a>>32)] ^ s[5][byte(a>>40)] ^ s[6][byte(a>>48)] ^ s[7][byte(a>>56)]
}
