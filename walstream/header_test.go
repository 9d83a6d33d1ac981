package walstream

import (
	"encoding/binary"
	"math"
	"testing"
)

func TestHeaderStoresDated(t *testing.T) {
	for _, dated := range []bool{false, true} {
		for _, uncounted := range []bool{false, true} {
			h := header(1)
			h.Dated, h.Uncounted = dated, uncounted
			if got, err := ParseHeader(AppendHeader(nil, &h)); err != nil || got != h || got.TimeKnown() != dated {
				t.Errorf("ParseHeader() = %+v, %v, want %+v", got, err, h)
			}
		}
	}
}

// Other code recognizes these locations by their value, and the second has the flag's bit set.
func TestDatedLeavesSpecialLocationsUnchanged(t *testing.T) {
	for location, known := range map[WALPosition]bool{{}: true, {Device: math.MaxInt64, Inode: math.MaxUint64}: false} {
		h := header(1)
		h.Dated, h.WAL = true, location
		if got, err := ParseHeader(AppendHeader(nil, &h)); err != nil || got.WAL != location || got.TimeKnown() != known {
			t.Errorf("ParseHeader() = %+v, %v, want the location %+v and a known time: %t", got, err, location, known)
		}
	}
}

// A version without the flag takes another device number within the same boot for another file.
func TestDatedHeaderLooksLikeAnEarlierBoot(t *testing.T) {
	h := header(1)
	h.Dated = true
	b := AppendHeader(nil, &h)
	location := b[len(b)-placeSize:]
	if [16]byte(location) == h.WAL.BootID || binary.BigEndian.Uint64(location[24:]) != h.WAL.Inode {
		t.Errorf("the location is encoded as %x, want another boot ID and the same inode as in %+v", location, h.WAL)
	}
}
