package pagesum

import (
	"encoding/binary"
	"hash/crc64"
)

var isoTable = crc64.MakeTable(crc64.ISO)

// ISO updates a CRC-64/ISO checksum with data. It returns the same result as hash/crc64 with the ISO table, but
// is several times faster.
//
// The CRC is the remainder of the data, read as a polynomial over GF(2), divided by P = x⁶⁴+x⁴+x³+x+1. Modulo
// P, x⁶⁴ thus equals x⁴+x³+x+1. Squaring a polynomial over GF(2) just doubles each exponent, so squaring both
// sides repeatedly gives
//
//	x^(64·d) = x^(4d)+x^(3d)+x^d+1 (mod P) for d = 1, 2, 4, 8 …
//
// With d = 64, the exponents are whole numbers of 64-bit words: 64 words on the left, and 4, 3, 1 and 0 on the
// right. Subtracting each of these from 64 gives 60, 61, 63 and 64. The CRC thus stays the same if a word of
// data is XORed into the words that come 60, 61, 63 and 64 places later, and is then set to zero. ISO uses this
// rule to shorten the data from the front.
func ISO(crc uint64, data []byte) uint64 {
	if len(data) < 2*foldBytes {
		return crc64.Update(crc, isoTable, data)
	}
	var s [foldWords]uint64
	for i := range s {
		s[i] = binary.LittleEndian.Uint64(data[8*i:])
	}
	s[0] ^= ^crc
	for data = data[foldBytes:]; len(data) >= foldBytes; data = data[foldBytes:] {
		fold(&s, (*[foldBytes]byte)(data))
	}
	return crc64.Update(^remainder(&s), isoTable, data)
}

const (
	foldWords = 64
	foldBytes = 8 * foldWords
)

// fold mixes the next 64 words of input, b, into the running CRC state s. [ISO] explains the method.
func fold(s *[foldWords]uint64, b *[foldBytes]byte) {
	// The array s holds the previous 64 words of data, and b holds the next 64. To fold s into b, XOR each word
	// of s into the words 60, 61, 63 and 64 places later. Start with the target words that lie in s itself.
	s[60] ^= s[0]
	s[61] ^= s[0] ^ s[1]
	s[62] ^= s[1] ^ s[2]
	s[63] ^= s[0] ^ s[2] ^ s[3]
	a0, a1, a2, a3 := s[0], s[1], s[2], s[3]
	for i := 0; i < foldWords-4; i += 4 { // array pointers avoid bounds checks
		next, to, from := (*[4]uint64)(s[i+4:i+8]), (*[4]uint64)(s[i:i+4]), (*[32]byte)(b[8*i:8*i+32])
		b0, b1, b2, b3 := next[0], next[1], next[2], next[3]
		to[0] = binary.LittleEndian.Uint64(from[0:]) ^ a0 ^ a1 ^ a3 ^ b0
		to[1] = binary.LittleEndian.Uint64(from[8:]) ^ a1 ^ a2 ^ b0 ^ b1
		to[2] = binary.LittleEndian.Uint64(from[16:]) ^ a2 ^ a3 ^ b1 ^ b2
		to[3] = binary.LittleEndian.Uint64(from[24:]) ^ a3 ^ b0 ^ b2 ^ b3
		a0, a1, a2, a3 = b0, b1, b2, b3
	}
	s[60] = binary.LittleEndian.Uint64(b[480:]) ^ a0 ^ a1 ^ a3
	s[61] = binary.LittleEndian.Uint64(b[488:]) ^ a1 ^ a2
	s[62] = binary.LittleEndian.Uint64(b[496:]) ^ a2 ^ a3
	s[63] = binary.LittleEndian.Uint64(b[504:]) ^ a3
}

// remainder computes the 64-bit CRC of the 64 words in s. It shrinks them to 8 words, then 2, then 1, by the
// method that [ISO] explains.
//
// This CRC stores polynomials in reversed bit order, so multiplying by x is a right shift. Bits that overflow
// from s[k] carry into s[k-1], which the left shifts implement.
func remainder(s *[foldWords]uint64) uint64 {
	for i := range foldWords - 8 {
		v := s[i]
		s[i+7] ^= v<<56 ^ v<<40 ^ v<<32
		s[i+8] ^= v ^ v>>8 ^ v>>24 ^ v>>32
	}
	for i := foldWords - 8; i < foldWords-2; i++ {
		v := s[i]
		s[i+1] ^= v<<62 ^ v<<58 ^ v<<56
		s[i+2] ^= v ^ v>>2 ^ v>>6 ^ v>>8
	}
	return shift(shift(s[foldWords-2]) ^ s[foldWords-1])
}

// shift multiplies v by x⁶⁴ modulo the CRC-64/ISO polynomial.
func shift(v uint64) uint64 {
	over := v<<63 ^ v<<61 ^ v<<60
	return v ^ v>>1 ^ v>>3 ^ v>>4 ^ over ^ over>>1 ^ over>>3 ^ over>>4
}
