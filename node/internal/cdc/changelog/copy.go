package changelog

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/rows"
)

// keptBytes is how much of the copy's file is held in memory.
const keptBytes = 8 << 20

// private is the copy of the database: a file, and the pages that are not to be written to it yet. It is not safe for
// concurrent use. It implements [rows.Pages].
type private struct {
	file  *os.File
	size  int // of a page
	count uint32
	newer map[uint32]int64 // pages that are in fresh, by their place there
	fresh spool
	kept  map[uint32][]byte // pages of the file as it is
}

func newPrivate(file *os.File, dir string, size int, count uint32) *private {
	return &private{file: file, size: size, count: count, newer: map[uint32]int64{}, fresh: spool{dir: dir},
		kept: map[uint32][]byte{}}
}

var _ rows.Pages = (*private)(nil)

// PageCount returns the size of the database.
func (p *private) PageCount() uint32 { return p.count }

// Page returns a page. It stays as it is until write.
func (p *private) Page(no uint32) ([]byte, error) {
	if at, ok := p.newer[no]; ok {
		return p.fresh.read(at, p.size)
	}
	if b := p.kept[no]; b != nil {
		return b, nil
	}
	b := make([]byte, p.size)
	if _, err := p.file.ReadAt(b, int64(no-1)*int64(p.size)); err != nil && err != io.EOF { // beyond it there are zeros
		return nil, fmt.Errorf("read the private copy: %w", err)
	}
	if len(p.kept)*p.size >= keptBytes {
		clear(p.kept)
	}
	p.kept[no] = b
	return b, nil
}

// next is the database after a transaction, beside the one before it.
type next struct {
	*private
	count   uint32
	pages   map[uint32]int64
	written []uint32
}

// PageCount returns the size of the database then.
func (n *next) PageCount() uint32 { return n.count }

// Page returns a page as it is then.
func (n *next) Page(no uint32) ([]byte, error) {
	if at, ok := n.pages[no]; ok {
		return n.fresh.read(at, n.size)
	}
	return n.private.Page(no)
}

// after takes the pages of a transaction, and returns the database after it.
func (p *private) after(txn *walstream.Txn) (*next, error) {
	n := &next{private: p, count: txn.PageCount, pages: map[uint32]int64{}}
	for page, err := range txn.Pages {
		if err != nil {
			return nil, err
		}
		n.pages[page.No] = p.fresh.size
		n.written = append(n.written, page.No)
		if _, err := p.fresh.Write(page.Data); err != nil {
			return nil, err
		}
	}
	return n, nil
}

// become goes on to the database after a transaction.
func (p *private) become(n *next) {
	maps.Copy(p.newer, n.pages)
	p.count = n.count
}

// write writes the newer pages to the file, and returns how many bytes that were.
func (p *private) write() (int64, error) {
	for _, no := range slices.Sorted(maps.Keys(p.newer)) {
		if no > p.count {
			continue
		}
		b, err := p.fresh.read(p.newer[no], p.size)
		if err == nil {
			_, err = p.file.WriteAt(b, int64(no-1)*int64(p.size))
		}
		if err != nil {
			return 0, fmt.Errorf("write the private copy: %w", err)
		}
		delete(p.kept, no)
	}
	bytes := int64(len(p.newer)) * int64(p.size)
	clear(p.newer)
	p.fresh.reset()
	return bytes, nil
}

// sync makes the file durable, and gives back the room that the database has left.
func (p *private) sync() error {
	st, err := p.file.Stat()
	if err == nil && st.Size() > int64(p.count)*int64(p.size) {
		err = p.file.Truncate(int64(p.count) * int64(p.size))
	}
	if err = errors.Join(err, p.file.Sync()); err != nil {
		return fmt.Errorf("make the private copy durable: %w", err)
	}
	return nil
}
