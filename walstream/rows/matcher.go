package rows

import (
	"crypto/sha256"
	"encoding/binary"
)

// matcher pairs the old and new versions of rows by key, in bounded memory. The caller identifies each
// version by a nonzero number of its choice, called a reference.
//
// The matcher sorts twice. The first sort, by a 192-bit hash of the key, makes the two versions of a row
// adjacent without any knowledge of collations. The second sort orders the pairs by when their versions
// were added; see pairOrder. That order determines the IDs of the published events, so it must be the same
// with and without temporary files, and must not change between releases.
type matcher struct {
	// byKey sorts the old and new versions of rows by key. Each entry holds a 192-bit hash of the key, a
	// sequence number, and the caller's ID for the row version.
	byKey sorter
	added uint64
}

// newVersion is a bit that is set in the sequence number of a row's new version, so that it sorts after the
// old version.
const newVersion = 1 << 63

// pairOrder specifies the order of updated and inserted rows. Deleted rows always come first.
type pairOrder int

const (
	// newOrder mixes updated and inserted rows. They appear in the order in which the caller added their new
	// versions to the matcher.
	newOrder pairOrder = iota
	// updatesFirst puts updated rows before inserted rows. Updated rows appear in the order in which the caller
	// added their old versions to the matcher.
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

// pairs calls the callback once per row, with the IDs of the row's old and new versions. The caller chose these
// IDs when it added the versions. An ID of 0 means that the version does not exist. Deleted rows come first, in
// the order in which they were added.
func (m *matcher) pairs(order pairOrder, each func(old, now uint64) error) error {
	const sequence, ref = 3, 4
	// This sorter puts the changed rows into output order. Its entries are {group, sequence number, ID of the
	// old version, ID of the new version}. Deleted rows are in group 0, so that they come first. All other rows
	// are in group 1.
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
				// Use the sequence number of the row's old version as the sort key. Every old version has a
				// lower number than any new version. Inserted rows have only a new version, so they sort after
				// all updated rows.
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
