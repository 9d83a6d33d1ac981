package apply

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

func someState(n uint64) state {
	return state{
		position:   walstream.Position{Epoch: walstream.Epoch(n), TXID: walstream.TXID(2 * n), Checksum: walstream.Checksum(3 * n)},
		clean:      n%2 == 0,
		maybeDirty: n%3 == 0,
		tainted:    n%5 == 0,
		file:       sqlitedb.Identity{BootID: [16]byte{1, byte(n)}, Device: 4 * n, Inode: 5 * n},
		end:        sqlitedb.Written{At: int64(9 * n), Size: int64(10 * n)},
	}
}

// If the most recent write to the state file was torn, openState returns the state from the write before it.
func TestStateTorn(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state")
	read := func() state {
		t.Helper()
		s, err := openState(path)
		if err != nil {
			t.Fatal(err)
		}
		return s.last
	}
	if got := read(); got != (state{}) {
		t.Fatalf("a new file holds %+v", got)
	}
	for n := uint64(1); n < 6; n++ {
		s, err := openState(path)
		if err != nil {
			t.Fatal(err)
		}
		if err := s.record(someState(n)); err != nil {
			t.Fatal(err)
		}
		if got := read(); got != someState(n) {
			t.Fatalf("%+v, want %+v", got, someState(n))
		}
		whole, _ := os.ReadFile(path)
		for _, at := range []int{0, 9, 20, 30, 60, stateSlot - 1} {
			torn := append([]byte(nil), whole...)
			torn[int(n%2)*stateSlotStride+at] ^= 0x55
			os.WriteFile(path, torn, 0o600)
			want := state{}
			if n > 1 {
				want = someState(n - 1)
			}
			if got := read(); got != want {
				t.Fatalf("torn at %d: %+v, want %+v", at, got, want)
			}
		}
		os.WriteFile(path, whole, 0o600)
	}
}

// A state file written by a newer version is rejected rather than overwritten.
func TestStateVersion(t *testing.T) {
	path := filepath.Join(t.TempDir(), "state")
	s := someState(1)
	b := s.append(nil, 1)
	b[9]++
	binary.BigEndian.PutUint32(b[stateSlot-4:], crc32.Checksum(b[:stateSlot-4], castagnoli))
	os.WriteFile(path, b, 0o600)
	if _, err := openState(path); !errors.Is(err, errStateVersion) || !strings.Contains(err.Error(), path) || !strings.Contains(err.Error(), "2 (supported up to 1); upgrade this node") {
		t.Fatalf("got %v", err)
	}
}

func FuzzParseState(f *testing.F) {
	s := someState(7)
	f.Add(s.append(nil, 9))
	f.Fuzz(func(t *testing.T, b []byte) {
		s, sequence, ok, err := parseState(b)
		if !ok || err != nil {
			return
		}
		again, seq, ok, err := parseState(s.append(nil, sequence))
		if !ok || err != nil || again != s || seq != sequence {
			t.Fatalf("%+v %d became %+v %d, %v", s, sequence, again, seq, err)
		}
	})
}

// TestStateOfFile checks how a replica recognizes the database file for which it saved its position. The inode
// number must match. The device number must match too, except after a reboot, which can renumber disks.
func TestStateOfFile(t *testing.T) {
	s := someState(1)
	for _, c := range []struct {
		what                string
		boot, device, inode uint64
		want                bool
	}{
		{"the same", 1, 4, 5, true},
		{"another boot", 2, 4, 5, true},
		{"another boot, in which the disk has another number", 2, 9, 5, true},
		{"a file of another disk", 1, 9, 5, false},
		{"another file", 1, 4, 6, false},
		{"another file after a boot", 2, 4, 6, false},
	} {
		id := sqlitedb.Identity{BootID: [16]byte{1, byte(c.boot)}, Device: c.device, Inode: c.inode}
		if got := s.record(id).Mine; got != c.want {
			t.Errorf("%s: %v", c.what, got)
		}
	}
}
