package pagesum

import "github.com/lsnode/lsnode/walstream"

// Update is a pending change to a table of page checksums. It lets the caller compute the database checksum
// that a transaction will produce, without changing the table yet. It is not safe for concurrent use, and must
// be committed or discarded before the next Update begins.
type Update struct {
	t         *Table
	pageCount uint32
	checksum  walstream.Checksum
	sums      []entry
}

type entry struct {
	no  uint32
	sum walstream.Checksum
}

// Begin starts an update after which the database has pageCount pages. If reuse is not nil, it must be an
// Update that is no longer needed, and its memory is recycled.
func (t *Table) Begin(pageCount uint32, reuse *Update) *Update {
	u := reuse
	if u == nil {
		u = new(Update)
	}
	t.mu.RLock()
	defer t.mu.RUnlock()
	pageCount = min(pageCount, MaxPages)
	*u = Update{t: t, pageCount: pageCount, checksum: t.mu.checksum, sums: u.sums[:0]}
	for i := int(pageCount); i < len(t.mu.sums); i++ {
		u.checksum ^= t.mu.sums[i]
	}
	u.checksum |= walstream.ChecksumFlag
	return u
}

// Set sets the checksum of a page. Each page may be set at most once. Pages beyond the size passed to Begin
// are ignored.
func (u *Update) Set(no uint32, sum walstream.Checksum) {
	if no == 0 || no > u.pageCount {
		return
	}
	old := u.t.Get(no)
	u.checksum = walstream.ChecksumFlag | (u.checksum ^ old ^ sum)
	u.sums = append(u.sums, entry{no, sum})
}

// Checksum returns the checksum of the whole database after the change.
func (u *Update) Checksum() walstream.Checksum { return u.checksum }

// Commit applies the update to the table and sets its current position to pos. It changes only memory; the
// next flush updates the file.
func (u *Update) Commit(pos walstream.Position) {
	t := u.t
	t.mu.Lock()
	defer t.mu.Unlock()
	if int(u.pageCount) != len(t.mu.sums) {
		t.resizeLocked(u.pageCount)
	}
	for _, e := range u.sums {
		t.setLocked(e.no, e.sum)
	}
	u.sums = u.sums[:0]
	t.mu.current = pos
}
