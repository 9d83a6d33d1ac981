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

// Sums holds the checksums of a section of a file. The Sums of adjacent sections can be combined with Then.
// The zero value represents an empty section. It is comparable.
type Sums struct {
	content       uint64 // CRC-64/ISO of the data that the file checksum covers
	contentLength int64
	raw           uint32 // CRC-32C of the stored bytes
	rawLength     int64
}

// Raw returns the CRC-32C of the section's stored bytes.
func (s Sums) Raw() uint32 { return s.raw }

// Then returns the checksums of two adjacent sections combined: first s, then next.
func (s Sums) Then(next Sums) Sums {
	return Sums{
		content:       iso.mul(s.content, iso.shift(next.contentLength)) ^ next.content,
		contentLength: s.contentLength + next.contentLength,
		raw:           uint32(castagnoli.mul(uint64(s.raw), castagnoli.shift(next.rawLength))) ^ next.raw,
		rawLength:     s.rawLength + next.rawLength,
	}
}

// add adds uncompressed bytes, which count toward both checksums.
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

// field implements arithmetic modulo a CRC polynomial, with reflected bits. Shifting a CRC by n bytes is a
// multiplication by x to the power of 8n. Source: zlib's crc32_combine, by Mark Adler.
type field struct {
	one  uint64 // the polynomial 1, which is the highest bit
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

// shift returns x to the power of 8n, the factor that shifts a CRC by n bytes.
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

// shifter multiplies by a fixed factor, using lookup tables.
type shifter [8][256]uint64

func newShifter(f field, n int64) *shifter {
	factor, s := f.shift(n), new(shifter)
	for i := range s {
		for bit := range 8 {
			product := f.mul(1<<(8*i+bit), factor)
			for b := range 1 << bit { // by linearity, combine this bit with each value of the lower bits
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
