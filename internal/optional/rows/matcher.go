package rows

import (
	"crypto/sha256"
	"encoding/binary"
)

// matcher pairs the old and new versions of rows by key. It spills to temporary files to bound its memory use.
// The caller identifies each version by a nonzero number of its choice, called a reference.
//
// The matcher sorts twice. The first sort, by a 192-bit hash of the key, makes the two versions of a row
// adjacent without any knowledge of collations. The second sort restores the input order, as pairOrder
// specifies.
//
// The output order determines the event IDs that consumers of row changes see. It must not depend on whether
// the matcher spilled, and must not change between releases.
type matcher struct {
	// byKey sorts rows by a hash of their key, which brings the old and new version of each row together.
	byKey sorter
	added uint64
}

// newVersion is a bit in a row's sort key. It makes the new version of a row sort after the old version.
const newVersion = 1 << 63

// pairOrder specifies the order of updated and inserted rows. Deleted rows always come first.
type pairOrder int

const (
	// newOrder lists updated and inserted rows together, in the input order of their new versions.
	newOrder pairOrder = iota
	// updatesFirst lists updated rows before inserted rows. Updated rows keep the input order of their old
	// versions.
	updatesFirst
)

func newMatcher(dir string) *matcher { return &matcher{byKey: sorter{runs: spill{dir: dir}}} }

func (m *matcher) add(key string, isNew bool, ref uint64) error {
	m.added++
	sequence := m.added
	if isNew {
		sequence |= newVersion
	}
	sum, word := sha256.Sum256([]byte(key)), binary.BigEndian.Uint64
	return m.byKey.add(tuple{word(sum[:]), word(sum[8:]), word(sum[16:]), sequence, ref})
}

// The pairs method calls the callback once per row, with references to the row's old and new versions. Each
// reference is a ref argument that was passed to [matcher.add], or 0 if that version does not exist.
//
// Deleted rows come first, in input order. The order argument determines how the remaining rows are sorted.
func (m *matcher) pairs(order pairOrder, each func(old, now uint64) error) error {
	const sequence, ref = 3, 4
	// Sort the changed rows for the callback: deleted rows first, and then by sequence number. Each tuple
	// holds:
	//   - 0 for a deleted row, 1 for any other
	//   - the sequence number
	//   - the caller's references to the old and the new version of the row
	ordered := sorter{runs: spill{dir: m.byKey.runs.dir}}
	defer ordered.reset()
	// The input is sorted by key, so a row's new version directly follows its old version. This variable holds
	// an old version until the next entry shows whether the row was updated or deleted. It is zero if no old
	// version is pending.
	var old tuple
	deleted := func() error {
		if old[ref] == 0 {
			return nil
		}
		return ordered.add(tuple{0, old[sequence], old[ref], 0})
	}
	err := m.byKey.drain(func(t tuple) error {
		isNew := t[sequence]&newVersion != 0
		if isNew && old[ref] != 0 && [3]uint64(old[:]) == [3]uint64(t[:]) {
			pair := tuple{1, t[sequence], old[ref], t[ref]}
			if order == updatesFirst {
				// Sort this update by the sequence number of the row's old version. An insert sorts by the
				// number of its new version, which is larger because it has the newVersion bit set. Updates
				// therefore come before inserts.
				pair[1] = old[sequence]
			}
			old = tuple{}
			return ordered.add(pair)
		}
		if err := deleted(); err != nil {
			return err
		}
		if !isNew {
			old = t
			return nil
		}
		old = tuple{}
		return ordered.add(tuple{1, t[sequence], 0, t[ref]})
	})
	if err == nil {
		err = deleted()
	}
	if err != nil {
		return err
	}
	return ordered.drain(func(t tuple) error { return each(t[2], t[3]) })
}

// close releases the matcher's temporary file.
func (m *matcher) close() { m.byKey.reset() }
