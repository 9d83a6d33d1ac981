package pagesum

import (
	"errors"
	"fmt"
	"sync"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// MaxPages is SQLite's maximum database size, in pages.
const MaxPages = 0xfffffffe

// ErrPageSize is wrapped by the error from [Open] if the stored table has a different page size, which
// makes it unusable.
var ErrPageSize = errors.New("table has a different page size")

// Table holds the checksums of all pages of one database. It is safe for concurrent use.
//
// Changes are prepared with [Table.Begin] and then committed. Committing one change invalidates any others that
// are still being prepared.
type Table struct {
	pageSize uint32
	flushing sync.Mutex // serializes flushes; acquired before mu
	// file is the table's on-disk storage, or nil for an in-memory table. A flush holds t.flushing while it
	// writes to the file.
	file *file

	mu struct {
		sync.RWMutex
		sums     []walstream.Checksum // sums[i] is for page i+1; 0 if unknown or the lock-byte page
		checksum walstream.Checksum   // XOR of sums, with walstream.ChecksumFlag set
		// position is the database position stored in the checksum file, as read by Open or written by the last
		// flush.
		position walstream.Position
		// current is the position passed to the last Update.Commit. Open initializes it from the checksum file.
		current walstream.Position
		// dirty records which parts of the checksum file the next flush must write. Each key is the number of a
		// 4 KiB block of checksums.
		dirty map[uint32]struct{}
	}
}

// New returns an empty table that is kept in memory only.
func New(pageSize uint32) *Table {
	t := &Table{pageSize: pageSize}
	t.mu.checksum = walstream.ChecksumFlag
	return t
}

// Open opens the table stored at path, creating an empty one if there is none.
//
// The error wraps [ErrPageSize] if the stored table has another page size, [ErrVersion] if its format is
// unknown, and [ErrCorrupt] if the file is not a table, is truncated or has no valid header. Open also
// fails if pageSize is not a valid SQLite page size, and on I/O errors.
func Open(path string, pageSize uint32) (*Table, error) {
	if !sqlitefile.ValidPageSize(pageSize) {
		return nil, fmt.Errorf("open page checksums %s: page size %d is not a valid SQLite page size", path, pageSize)
	}
	f, slot, sums, err := openFile(path)
	if err != nil {
		return nil, fmt.Errorf("open page checksums %s: %w", path, err)
	}
	if slot.pageSize != 0 && slot.pageSize != pageSize {
		err := fmt.Errorf("open page checksums %s: %w: %d, want %d", path, ErrPageSize, slot.pageSize, pageSize)
		return nil, err
	}
	t := New(pageSize)
	t.file = f
	t.mu.sums = sums
	t.mu.position, t.mu.current = slot.position, slot.position
	t.mu.checksum = xor(sums)
	t.mu.dirty = map[uint32]struct{}{}
	return t, nil
}

// Close prevents further writes to the table's file, without flushing. It must not be called concurrently
// with a flush.
func (t *Table) Close() error {
	if t.file != nil {
		t.file.closed = true
	}
	return nil
}

// PageSize returns the page size in bytes.
func (t *Table) PageSize() uint32 { return t.pageSize }

// Position returns the database position stored by the last flush. After a crash, the transaction log must be
// replayed from there to bring the checksums up to date. It is zero if the table was never flushed.
func (t *Table) Position() walstream.Position {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.mu.position
}

// Current returns the position passed to the last [Update.Commit] or, before the first commit, the position
// stored in the file.
func (t *Table) Current() walstream.Position {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.mu.current
}

// PageCount returns the size of the database in pages.
func (t *Table) PageCount() uint32 {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return uint32(len(t.mu.sums))
}

// Checksum returns the checksum of the whole database in constant time.
func (t *Table) Checksum() walstream.Checksum {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.mu.checksum
}

// Get returns the checksum of a page; 0 if the page is beyond the end, is the
// lock-byte page, or was never set.
func (t *Table) Get(no uint32) walstream.Checksum {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if no == 0 || int(no) > len(t.mu.sums) {
		return 0
	}
	return t.mu.sums[no-1]
}

// Entries copies the checksums of consecutive pages into sums, starting at page number first. It returns the
// number copied, which is less than len(sums) at the end of the database.
func (t *Table) Entries(first uint32, sums []walstream.Checksum) int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if first == 0 || int(first) > len(t.mu.sums) {
		return 0
	}
	return copy(sums, t.mu.sums[first-1:])
}

// Set sets the checksum of one page, growing the table if necessary. Page numbers outside 1 to MaxPages are
// ignored.
func (t *Table) Set(no uint32, sum walstream.Checksum) {
	if no == 0 || no > MaxPages {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if int(no) > len(t.mu.sums) {
		t.resizeLocked(no)
	}
	t.setLocked(no, sum)
}

// Resize truncates or extends the table. New pages have no checksum until they are set.
func (t *Table) Resize(pageCount uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.resizeLocked(min(pageCount, MaxPages))
}

// Clone returns a copy in memory, without a file.
func (t *Table) Clone() *Table {
	t.mu.RLock()
	defer t.mu.RUnlock()
	c := New(t.pageSize)
	c.mu.sums = append([]walstream.Checksum(nil), t.mu.sums...)
	c.mu.checksum = t.mu.checksum
	c.mu.position, c.mu.current = t.mu.position, t.mu.current
	return c
}

// Reset removes all pages from the table.
func (t *Table) Reset() { t.Resize(0) }

func (t *Table) setLocked(no uint32, sum walstream.Checksum) {
	old := t.mu.sums[no-1]
	if old == sum {
		return
	}
	t.mu.sums[no-1] = sum
	t.mu.checksum = walstream.ChecksumFlag | (t.mu.checksum ^ old ^ sum)
	if t.file != nil {
		t.mu.dirty[(no-1)/blockEntries] = struct{}{}
	}
}

func (t *Table) resizeLocked(pageCount uint32) {
	for no := uint32(len(t.mu.sums)); no > pageCount; no-- {
		t.setLocked(no, 0)
	}
	if n := int(pageCount); n <= len(t.mu.sums) {
		t.mu.sums = t.mu.sums[:n]
	} else {
		old := len(t.mu.sums)
		t.mu.sums = append(t.mu.sums, make([]walstream.Checksum, n-old)...)
		// Make the next flush write the added entries. The checksum file may still hold stale values from when
		// the database was larger.
		for b := uint32(old) / blockEntries; t.file != nil && b <= uint32(n-1)/blockEntries; b++ {
			t.mu.dirty[b] = struct{}{}
		}
	}
}

func xor(sums []walstream.Checksum) walstream.Checksum {
	c := walstream.ChecksumFlag
	for _, sum := range sums {
		c ^= sum
	}
	return walstream.ChecksumFlag | c
}
