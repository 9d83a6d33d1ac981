package dbfile

import (
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
)

// maxListedPages limits how many damaged pages a report lists individually.
const maxListedPages = 4096

// Report is the result of verifying a database's pages on disk.
type Report struct {
	// Position is the database's position when verification last read from the file.
	Position walstream.Position
	Read     uint32            // number of pages read so far
	Total    uint32            // number of pages in the database
	Damaged  map[uint32]string // maps each damaged page to a description of the fault
	Unlisted int               // number of damaged pages not listed in Damaged
	// PrefetchedTo is the number of the first page that the kernel has not yet been asked to read ahead.
	PrefetchedTo uint64
}

// Count returns the number of damaged pages.
func (e *Report) Count() int { return len(e.Damaged) + e.Unlisted }

// AllListed reports whether e.Damaged contains all damaged pages, and none of their page numbers exceeds the
// given page count. A report with too many damaged pages only counts the rest, in e.Unlisted.
func (e *Report) AllListed(pages uint32) bool {
	for no := range e.Damaged {
		if no > pages {
			return false
		}
	}
	return e.Unlisted == 0
}

// Add records a damaged page with a description of the fault. Once the report lists maxListedPages pages, Add
// only counts further ones.
func (e *Report) Add(no uint32, what string) {
	if len(e.Damaged) >= maxListedPages {
		e.Unlisted++
		return
	}
	if e.Damaged == nil {
		e.Damaged = map[uint32]string{}
	}
	e.Damaged[no] = what
}

// MarkGone is the fault description for a replica whose page 1 has lost the mark that makes it read-only.
const MarkGone = "the replica's read-only mark is missing"

// CheckPage reads one page, given by its number, and compares it with the expected checksum. The count argument
// is the database's size in pages. CheckPage returns a description of the fault, or "" if the page is intact.
func CheckPage(no, count uint32, want walstream.Checksum, buf []byte, read func(uint32, []byte) error) string {
	if no > count {
		return "the page is beyond the end of the file"
	}
	if err := read(no, buf); err != nil {
		return err.Error()
	}
	if pagesum.Page(no, buf) != want {
		return "page checksum mismatch"
	}
	return ""
}
