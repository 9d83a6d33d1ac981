package rows

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math/big"
)

// Cursor is the position of a row in a WITHOUT ROWID table. It is an opaque binary string of about 100
// bytes at most. It differs for every row and depends only on the database's pages, so it is valid on every
// replica. The empty Cursor precedes the first row.
type Cursor string

// A [Cursor] marks the row after which a table scan continues. For a WITHOUT ROWID table, it starts with a
// checksum that identifies how the table is sorted. The next byte selects one of two formats:
//
//   - keyCursor: the Cursor holds the row's key, so it works even after the row is deleted. This format
//     requires a short key whose text uses the BINARY collation. This package cannot compare text under other
//     collations, which applications can redefine.
//   - hashCursor, for all other keys: the Cursor holds a hash of the key and the row's path in the b-tree. The
//     row may have moved, so the path is only the starting point of a search. The Cursor may also hold the hash
//     of a preceding row, as a fallback in case the marked row is deleted.
const (
	keyCursor  = 'k'
	hashCursor = 'h'

	// maxCursorKey is the size in bytes of the longest encoded key that a Cursor holds. A longer key is hashed.
	maxCursorKey = 96
)

// keyHash is a truncated SHA-256 hash of a row's key. The zero value stands for no key.
//
// A [Cursor] marks the row after which a table scan continues. It stores a keyHash if the key is too long, or
// contains text with a collation other than BINARY. This package cannot order such text, but can find the row
// by its hash.
type keyHash [12]byte

// keyOrder is the sort order of one key field of a WITHOUT ROWID table.
type keyOrder struct {
	collation  string // Collation name in lower case.
	descending bool
}

func hashKey(key []Value) keyHash {
	var b []byte
	for _, v := range key {
		b = v.appendKey(b)
	}
	sum := sha256.Sum256(b)
	return keyHash(sum[:])
}

// orderChecksum returns a checksum of everything that determines the order of t's rows.
func (s *dbState) orderChecksum(t *Table) []byte {
	sum := crc32.ChecksumIEEE(fmt.Appendf(nil, "%d %t", s.text, s.ascendingOnly))
	for _, o := range t.order {
		sum = crc32.Update(sum, crc32.IEEETable, fmt.Appendf(nil, " %q %t", o.collation, o.descending))
	}
	return binary.BigEndian.AppendUint32(nil, sum)
}

// appendKeyCursor appends a row's key to b, so that a table scan can later seek to it. It fails if the key is
// too long, or contains text whose collation this package cannot compare.
func (t *Table) appendKeyCursor(b []byte, key []Value) (_ []byte, ok bool) {
	b = append(b, keyCursor)
	start := len(b)
	for i, v := range key {
		if len(v.Bytes) > maxCursorKey || v.Kind == Text && t.order[i].collation != "binary" {
			return nil, false
		}
		b = v.appendTo(b)
	}
	return b, len(b)-start <= maxCursorKey
}

func appendHashCursor(b []byte, row, earlier keyHash, path []int) []byte {
	b = append(append(append(b, hashCursor), row[:]...), earlier[:]...)
	for _, i := range path {
		b = binary.BigEndian.AppendUint16(b, uint16(i))
	}
	return b
}

// parseHashCursor decodes a [Cursor] that identifies rows by hashes of their keys. hashes[0] belongs to the
// last row that a scan read, and path is that row's location in the b-tree.
//
// hashes[1] belongs to a row earlier in the table. The scan can resume there if the last row read was deleted.
func parseHashCursor(b []byte) (hashes [2]keyHash, path []int, ok bool) {
	const size = len(keyHash{})
	if len(b) < 2*size+2 || len(b) > 2*size+2*(maxHeight+1) {
		return hashes, nil, false
	}
	hashes = [2]keyHash{keyHash(b), keyHash(b[size:])}
	for b = b[2*size:]; len(b) >= 2; b = b[2:] {
		path = append(path, int(binary.BigEndian.Uint16(b)))
	}
	return hashes, path, true
}

// compareKeys compares two keys in the order of t's b-tree, using the BINARY collation for text.
func (s *dbState) compareKeys(t *Table, a, b []Value) int {
	for i, o := range t.order {
		if order := compareValues(a[i], b[i]); order != 0 {
			if o.descending && !s.ascendingOnly {
				return -order
			}
			return order
		}
	}
	return 0
}

// compareValues orders values as SQLite does: NULL, numbers, text, blobs.
func compareValues(a, b Value) int {
	switch {
	case a.Kind == Integer && b.Kind == Real: // compare exactly, because a float64 cannot hold every int64
		return new(big.Float).SetInt64(a.Int).Cmp(big.NewFloat(b.Real))
	case a.Kind == Real && b.Kind == Integer:
		return -compareValues(b, a)
	}
	return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Int, b.Int), cmp.Compare(a.Real, b.Real),
		bytes.Compare(a.Bytes, b.Bytes))
}
