package replay

import (
	"bytes"
	"errors"
	"io"
	"os"

	"github.com/lsnode/lsnode/archive/ltxfile"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
)

// pages implements rows.Pages for a file.
type pages struct {
	file  *os.File
	size  int
	count uint32
}

// PageCount returns the size of the database in pages.
func (p pages) PageCount() uint32 { return p.count }

// Page reads a page. The first page is 1.
func (p pages) Page(no uint32) ([]byte, error) {
	b := make([]byte, p.size)
	_, err := p.file.ReadAt(b, p.offset(no))
	return b, err
}

func (p pages) offset(no uint32) int64 { return int64(no-1) * int64(p.size) }

// overlay implements rows.Pages for a state that differs from a file in some pages, which are in a journal.
type overlay struct {
	pages
	journal pages
	saved   map[uint32]uint32 // maps a page of the database to its page in the journal
}

func newOverlay(base pages, journal TempFile) overlay {
	return overlay{pages: base, journal: pages{file: journal.File, size: base.size}, saved: map[uint32]uint32{}}
}

// Page reads a page from the journal, or else from the file.
func (o *overlay) Page(no uint32) ([]byte, error) {
	if slot, ok := o.saved[no]; ok {
		return o.journal.Page(slot)
	}
	return o.pages.Page(no)
}

// save appends a page to the journal.
func (o *overlay) save(no uint32, page []byte) error {
	o.journal.count++
	o.saved[no] = o.journal.count
	_, err := o.journal.file.WriteAt(page, o.offset(o.journal.count))
	return err
}

// transition is the effect of one object on the database file. As rows.Pages, it is the state before that object.
type transition struct {
	overlay // the journal has the overwritten pages
	written []uint32
	delta   walstream.Checksum // XOR of the database's checksums before and after
}

// apply writes an object's pages to the database file. It does not truncate the file, because the old state needs
// those pages.
func (t *transition) apply(r *ltxfile.Reader) error {
	page := make([]byte, t.size)
	for {
		no, err := r.Next(page)
		if errors.Is(err, io.EOF) {
			break
		}
		if err == nil {
			err = t.write(no, page)
		}
		if err != nil {
			return err
		}
	}
	for no := t.count; no > r.Header().Commit; no-- {
		old, err := t.pages.Page(no)
		if err != nil {
			return err
		}
		t.delta ^= pagesum.Page(no, old)
	}
	return nil
}

func (t *transition) write(no uint32, page []byte) error {
	t.written = append(t.written, no)
	if no <= t.count {
		old, err := t.pages.Page(no)
		if err != nil || bytes.Equal(old, page) {
			return err
		}
		if err := t.save(no, old); err != nil {
			return err
		}
		t.delta ^= pagesum.Page(no, old)
	}
	t.delta ^= pagesum.Page(no, page)
	_, err := t.file.WriteAt(page, t.offset(no))
	return err
}

// schemaChanged reports whether the schema cookie in the database's header has changed.
func (t *transition) schemaChanged() (bool, error) {
	if _, ok := t.saved[1]; !ok {
		return false, nil
	}
	before, err := t.Page(1)
	if err != nil {
		return false, err
	}
	after, err := t.pages.Page(1)
	const cookie = 40
	return !bytes.Equal(before[cookie:cookie+4], after[cookie:cookie+4]), err
}
