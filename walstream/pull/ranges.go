package pull

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// A repair compares the client's and the server's page checksums in two steps. The pages are divided into
// ranges of rangePages pages, and windowRanges ranges form a window, which is compared in one exchange.
//
// The client sends a hash of each range in the window. The server responds with the ranges that differ, and
// the client then sends the page checksums of those. A matching range thus costs 16 bytes, and the server
// holds at most one window (1 MiB) of the client's checksums.
const (
	rangePages   = 256
	windowRanges = 512
	hashSize     = 16
)

// Sums provides the page checksums of a database. *pagesum.Table implements it. The checksums must not change
// during a repair.
type Sums interface {
	// PageCount returns the size of the database in pages.
	PageCount() uint32
	// Entries copies the checksums of consecutive pages into sums, starting at page number first, and returns
	// the number copied. The checksum is 0 for SQLite's lock-byte page, and may be 0 for an unknown page.
	Entries(first uint32, sums []walstream.Checksum) int
}

// noSums is an empty checksum table.
type noSums struct{}

func (noSums) PageCount() uint32                        { return 0 }
func (noSums) Entries(uint32, []walstream.Checksum) int { return 0 }

// rangeCount returns how many ranges of rangePages pages are needed to cover a database with the given number
// of pages.
func rangeCount(pages uint32) uint32 {
	return uint32((uint64(pages) + rangePages - 1) / rangePages)
}

// rangeFirst returns the number of the first page in range n. Ranges have rangePages pages and are numbered
// from 0.
func rangeFirst(n uint32) uint32 { return n*rangePages + 1 }

// rangeLast returns the number of the last page in the nth range of pages, counting from 0. The pages argument
// is the size of the database.
func rangeLast(n, pages uint32) uint32 {
	return uint32(min((uint64(n)+1)*rangePages, uint64(pages)))
}

// rangeSums returns the checksums that s holds for the nth range of pages, counting from 0. The last range may
// be short.
func rangeSums(s Sums, n uint32) []walstream.Checksum {
	sums := make([]walstream.Checksum, rangePages)
	return sums[:s.Entries(rangeFirst(n), sums)]
}

// rangeHash hashes the page checksums of one range. It uses SHA-256 rather than XOR, in which the changes
// to two pages could cancel each other out.
func rangeHash(sums []walstream.Checksum) [hashSize]byte {
	b := make([]byte, 0, rangePages*8)
	for _, sum := range sums {
		b = binary.BigEndian.AppendUint64(b, uint64(sum))
	}
	full := sha256.Sum256(b)
	return [hashSize]byte(full[:hashSize])
}

// isLockByte reports whether the given page is SQLite's lock-byte page, which has no checksum and is never
// sent.
func isLockByte(no, pageSize uint32) bool { return no == sqlitefile.LockBytePage(pageSize) }

// bitmap records which page ranges differ between client and server. It has one bit for each range being
// compared.
type bitmap []byte

func newBitmap(n int) bitmap      { return make(bitmap, (n+7)/8) }
func (b bitmap) set(i int)        { b[i/8] |= 1 << (i % 8) }
func (b bitmap) has(i int) bool   { return b[i/8]&(1<<(i%8)) != 0 }
func (b bitmap) valid(n int) bool { return len(b) == (n+7)/8 }
