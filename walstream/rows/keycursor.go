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

// A [Cursor] starts with a checksum of the table's sort order. One of these two bytes follows, and selects
// the form of the rest.
//
// A key cursor holds the row's key, so a read can seek to it even after the row was deleted. It is used if
// the key is short and all its text fields use the BINARY collation. This package cannot order text by
// other collations, because an application can define its own and can redefine NOCASE.
//
// Other rows get a hash cursor. It holds a hash of the row's key, a hash of an earlier key to fall back on
// if the row is deleted, and the row's path in the b-tree. The search for the hashes starts at that path.
const (
	keyCursor  = 'k'
	hashCursor = 'h'

	// maxCursorKey is the size in bytes of the longest encoded key that a Cursor holds. A longer key is hashed.
	maxCursorKey = 96
)

// keyHash is a truncated SHA-256 hash of a row's key. A Cursor stores the hash if the key itself is too long
// or has text with a collation other than BINARY. The zero value stands for no key.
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

// appendKeyCursor appends to b the form of a Cursor that holds the key itself. ok is false if the key is
// too long or has text with a collation other than BINARY.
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

// parseHashCursor decodes the part of a Cursor that follows the hashCursor byte. hashes[0] is the hash of the
// row's key. hashes[1] is the key hash of an earlier row, after which a read resumes if the cursor's row was
// deleted. path locates the cursor's row in the b-tree, with one index per level.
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
