//go:build linux && cgo

package sqlitefile

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
)

// ErrIncompatible is wrapped by errors from [Supersede] if the two versions of the database differ in page
// size, reserved bytes or text encoding. Open connections cannot switch between such versions.
var ErrIncompatible = errors.New("the new content is incompatible with the existing database file")

// Offsets of header fields in page 1 that SQLite connections cache.
const (
	offChangeCounter = 24
	offSchemaCookie  = 40
	offEncoding      = 56
	offVersionValid  = 92
)

// RenewSchema changes the schema cookie in a copy of page 1, so that SQLite connections reload their cached
// schema. It also clears the database's read-only flag in that copy, because page 1 is replicated without the
// flag.
func RenewSchema(page1 []byte) {
	SetMark(page1, MarkWAL)
	editPage1(page1, func() {
		cookie := binary.BigEndian.Uint32(page1[offSchemaCookie:])
		// A connection may have cached a schema that a failover discarded, and would reuse it if that schema's
		// cookie value recurred. SQLite adds only 1 per schema change, so a large random jump makes a
		// recurrence unlikely.
		const far = 1 << 20
		cookie = (cookie + far + rand.Uint32N(math.MaxInt32-far)) & math.MaxInt32
		binary.BigEndian.PutUint32(page1[offSchemaCookie:], cookie)
	})
}

// Supersede edits an old copy of page 1 so that it can be committed to restore an earlier state of the
// database. The second argument is the current page 1. The edited copy is marked as writable.
//
// The change counter and schema cookie move forward instead of being restored. A repeated cookie would let a
// connection keep using a stale cached schema. See Database File Format, 1.3.7 and 1.3.9.
//
// The error wraps [ErrIncompatible] if the page size, reserved bytes or text encoding differ, and
// [ErrNotDatabase] if a header is invalid.
func Supersede(page1, present []byte) error {
	then, err := ParseDBHeader(page1)
	if err != nil {
		return err
	}
	now, err := ParseDBHeader(present)
	if err != nil {
		return err
	}
	be := binary.BigEndian
	switch {
	case then.PageSize != now.PageSize:
		return fmt.Errorf("%w: page size %d, now %d", ErrIncompatible, then.PageSize, now.PageSize)
	case then.Reserved != now.Reserved:
		return fmt.Errorf("%w: %d bytes of each page reserved, now %d", ErrIncompatible, then.Reserved, now.Reserved)
	}
	was, is := be.Uint32(page1[offEncoding:]), be.Uint32(present[offEncoding:])
	if was != is && was != 0 && is != 0 { // zero means that no encoding has been chosen yet
		return fmt.Errorf("%w: text encoding %d, now %d", ErrIncompatible, was, is)
	}
	Normalise(page1)
	editPage1(page1, func() {
		page1[offReadVersion] = present[offReadVersion]
		change := max(then.ChangeCounter, now.ChangeCounter) + 1
		be.PutUint32(page1[offChangeCounter:], change)
		be.PutUint32(page1[offVersionValid:], change) // so that SQLite trusts the header's page count
		be.PutUint32(page1[offSchemaCookie:], max(then.SchemaCookie, now.SchemaCookie)+1)
	})
	return nil
}

// SetChangeCounter sets the change counter in page 1. The header's page count stays as valid as it was, which
// depends on whether the version-valid-for number equals the counter.
func SetChangeCounter(page1 []byte, counter uint32) {
	editPage1(page1, func() {
		be := binary.BigEndian
		be.PutUint32(page1[offVersionValid:], be.Uint32(page1[offVersionValid:])+counter-be.Uint32(page1[offChangeCounter:]))
		be.PutUint32(page1[offChangeCounter:], counter)
	})
}
