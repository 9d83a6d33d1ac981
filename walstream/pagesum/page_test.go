package pagesum_test

import (
	"hash/crc64"
	"math/rand"
	"testing"

	"github.com/superfly/ltx"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

func randomPage(rnd *rand.Rand, size int) []byte {
	b := make([]byte, size)
	rnd.Read(b)
	return b
}

// For every page size, Page returns the same checksum as the LTX library, with two exceptions. Page 1 is hashed
// as if its read-only flag were cleared. The checksum of SQLite's lock-byte page is 0.
func TestPage(t *testing.T) {
	rnd := rand.New(rand.NewSource(1))
	for size := sqlitefile.MinPageSize; size <= sqlitefile.MaxPageSize; size *= 2 {
		lock := ltx.LockPgno(uint32(size))
		for _, no := range []uint32{1, 2, lock - 1, lock, lock + 1, 0xfffffffe} {
			data := randomPage(rnd, size)
			normal := append([]byte(nil), data...)
			if no == 1 {
				sqlitefile.Normalise(normal)
			}
			want := walstream.Checksum(ltx.ChecksumPage(no, normal))
			if no == lock {
				want = 0
			}
			before := string(data)
			if got := pagesum.Page(no, data); got != want {
				t.Errorf("page %d of %d bytes: %s, want %s", no, size, got, want)
			}
			if string(data) != before {
				t.Errorf("page %d was changed", no)
			}
		}
	}
}

// ISO matches hash/crc64 for every length below 5000 bytes, with random initial states.
func TestISO(t *testing.T) {
	rnd := rand.New(rand.NewSource(4))
	table := crc64.MakeTable(crc64.ISO)
	data := randomPage(rnd, 5000)
	for n := range data {
		crc := rnd.Uint64()
		if got, want := pagesum.ISO(crc, data[:n]), crc64.Update(crc, table, data[:n]); got != want {
			t.Fatalf("%d bytes: %x, want %x", n, got, want)
		}
	}
}

// Byte 18 of page 1, which makes a replica read-only, does not affect the page's checksum. The same byte of
// page 2 does.
func TestPageMark(t *testing.T) {
	data := randomPage(rand.New(rand.NewSource(2)), 4096)
	sqlitefile.SetMark(data, sqlitefile.MarkWAL)
	one := pagesum.Page(1, data)
	sqlitefile.SetMark(data, sqlitefile.MarkFenced)
	if pagesum.Page(1, data) != one {
		t.Error("the mark counts in page 1")
	}
	if a, b := pagesum.Page(2, data), func() walstream.Checksum {
		sqlitefile.SetMark(data, sqlitefile.MarkWAL)
		return pagesum.Page(2, data)
	}(); a == b {
		t.Error("byte 18 of page 2 does not count")
	}
}

func TestPageAllocates(t *testing.T) {
	data := make([]byte, 4096)
	if n := testing.AllocsPerRun(100, func() { pagesum.Page(1, data); pagesum.Page(2, data) }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

func BenchmarkPage(b *testing.B) {
	data := randomPage(rand.New(rand.NewSource(3)), 4096)
	b.SetBytes(4096)
	for b.Loop() {
		pagesum.Page(7, data)
	}
}
