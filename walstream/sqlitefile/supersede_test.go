package sqlitefile_test

import (
	"encoding/binary"
	"errors"
	"testing"

	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// page1 returns the first page of a database, with the given header fields.
func page1(pageSize uint16, mark, reserved byte, change, cookie, encoding, valid uint32) []byte {
	b := make([]byte, 512)
	copy(b, "SQLite format 3\x00")
	be := binary.BigEndian
	be.PutUint16(b[16:], pageSize)
	b[18], b[19], b[20] = mark, 2, reserved
	be.PutUint32(b[24:], change)
	be.PutUint32(b[40:], cookie)
	be.PutUint32(b[56:], encoding)
	be.PutUint32(b[92:], valid)
	return b
}

// When an old page 1 is restored, its change counter and schema cookie must move forward, not back. An
// incompatible or invalid page must be rejected unmodified.
func TestSupersede(t *testing.T) {
	for _, tt := range []struct {
		name          string
		then, now     []byte
		want          []byte
		refused, junk bool
	}{
		{name: "forward", then: page1(512, 76, 0, 5, 3, 1, 5), now: page1(512, 2, 0, 9, 4, 1, 9), want: page1(512, 2, 0, 10, 5, 1, 10)},
		{name: "the earlier one is higher", then: page1(512, 2, 0, 50, 30, 1, 7), now: page1(512, 2, 0, 9, 4, 1, 9), want: page1(512, 2, 0, 51, 31, 1, 51)},
		{name: "no encoding then", then: page1(512, 2, 0, 1, 0, 0, 1), now: page1(512, 2, 0, 9, 4, 2, 9), want: page1(512, 2, 0, 10, 5, 0, 10)},
		{name: "page size", then: page1(1024, 2, 0, 5, 3, 1, 5), now: page1(512, 2, 0, 9, 4, 1, 9), refused: true},
		{name: "reserved", then: page1(512, 2, 8, 5, 3, 1, 5), now: page1(512, 2, 0, 9, 4, 1, 9), refused: true},
		{name: "encoding", then: page1(512, 2, 0, 5, 3, 1, 5), now: page1(512, 2, 0, 9, 4, 2, 9), refused: true},
		{name: "no page 1", then: make([]byte, 512), now: page1(512, 2, 0, 9, 4, 2, 9), junk: true},
		{name: "short", then: page1(512, 2, 0, 5, 3, 1, 5)[:50], now: page1(512, 2, 0, 9, 4, 2, 9), junk: true},
	} {
		before := string(tt.then)
		err := sqlitefile.Supersede(tt.then, tt.now)
		switch {
		case errors.Is(err, sqlitefile.ErrIncompatible) != tt.refused, errors.Is(err, sqlitefile.ErrNotDatabase) != tt.junk:
			t.Errorf("%s: %v", tt.name, err)
		case err != nil && string(tt.then) != before:
			t.Errorf("%s: refused, and changed", tt.name)
		case err == nil && string(tt.then) != string(tt.want):
			t.Errorf("%s: %x, want %x", tt.name, tt.then[:100], tt.want[:100])
		}
	}
}
