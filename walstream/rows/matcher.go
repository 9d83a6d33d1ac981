package rows

import (
	"crypto/sha256"
	"encoding/binary"
)

// matcher pairs the old and new versions of rows by key, in bounded memory. Callers identify each version
// by a nonzero reference.
//
// It sorts twice. The first sort, by a 192-bit hash of the key, makes the two versions of a row adjacent
// without any knowledge of collations. The second sort puts the pairs back in the order in which they were
// added. That order determines the event IDs, so it must not depend on whether the sort spilled, and must
// not change between releases.
type matcher struct {
	byKey sorter // Each tuple holds three words of the key's hash, a sequence number and the reference.
	added uint64
}

// newVersion is a bit that is set in the sequence number of a row's new version, so that it sorts after the
// old version.
const newVersion = 1 << 63

// pairOrder specifies the order of updated and inserted rows. Deleted rows always come first.
type pairOrder int

const (
	newOrder     pairOrder = iota // updated and inserted rows together, in the order of their new versions
	updatesFirst                  // updated rows in the order of their old versions, then inserted rows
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

// pairs calls the callback once per row, with the references of its old and new versions. The reference of
// a missing version is 0. Deleted rows come first, in the order of their old versions.
func (m *matcher) pairs(order pairOrder, each func(old, now uint64) error) error {
	const sequence, ref = 3, 4
	// Each tuple holds 0 for a delete or else 1, a sequence number, and the old and new references.
	ordered := sorter{runs: spill{dir: m.byKey.runs.dir}}
	defer ordered.reset()
	var old tuple // an old version whose new version may come next; zero if there is none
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
				// An old version's sequence number lacks the newVersion bit, so it sorts before all inserted rows.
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
