// Package dbfile says which pages of a database are not what was written.
package dbfile

import (
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
)

// damagedAtOnce bounds how many damaged pages are named, and repaired, at a time.
const damagedAtOnce = 4096

// Report is what reading pages from disk has found.
type Report struct {
	Position walstream.Position // of the last part
	Read     uint32             // pages
	Total    uint32             // pages of the database
	Damaged  map[uint32]string  // pages that are not what was written, with what is wrong
	More     int                // damaged pages beyond those named
	Asked    uint64             // the kernel reads from disk what is before this page
}

// Count returns how many pages are damaged.
func (e *Report) Count() int { return len(e.Damaged) + e.More }

// Named tells whether all that is wrong is known by its page, and these are among the
// first so many.
func (e *Report) Named(pages uint32) bool {
	for no := range e.Damaged {
		if no > pages {
			return false
		}
	}
	return e.More == 0
}

// Add notes a page.
func (e *Report) Add(no uint32, what string) {
	if len(e.Damaged) >= damagedAtOnce {
		e.More++
		return
	}
	if e.Damaged == nil {
		e.Damaged = map[uint32]string{}
	}
	e.Damaged[no] = what
}

const MarkGone = "the mark of a read-only copy is gone"

// OfPage says what is wrong with a page, or "".
func OfPage(no, count uint32, want walstream.Checksum, buf []byte, read func(uint32, []byte) error) string {
	if no > count {
		return "the file ends before it"
	}
	if err := read(no, buf); err != nil {
		return err.Error()
	}
	if pagesum.Page(no, buf) != want {
		return "its content is not what was written"
	}
	return ""
}
