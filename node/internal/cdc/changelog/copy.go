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

// pageCacheBytes limits the page cache of the private copy.
const keptBytes = 8 << 20

// privateCopy is the feed's copy of the database: a file, plus pending pages that must not be written to it
// until their events are durable. It implements [rows.Pages] and is not safe for concurrent use.
type private struct {
	file  *os.File
	size  int // page size in bytes
	count uint32
	newer map[uint32]int64 // offset in spool of each page not yet written to the file
	fresh spool
	kept  map[uint32][]byte // pages read from the file
}

func newPrivate(file *os.File, dir string, size int, count uint32) *private {
	return &private{file: file, size: size, count: count, newer: map[uint32]int64{}, fresh: spool{dir: dir},
		kept: map[uint32][]byte{}}
}

var _ rows.Pages = (*private)(nil)

// PageCount returns the number of pages in the database.
func (p *private) PageCount() uint32 { return p.count }

// Page returns a page. The data is valid until the next call to write.
func (p *private) Page(no uint32) ([]byte, error) {
	if at, ok := p.newer[no]; ok {
		return p.fresh.read(at, p.size)
	}
	if b := p.kept[no]; b != nil {
		return b, nil
	}
	b := make([]byte, p.size)
	// pages past the end read as zeros
	if _, err := p.file.ReadAt(b, int64(no-1)*int64(p.size)); err != nil && err != io.EOF {
		return nil, fmt.Errorf("read the private copy: %w", err)
	}
	if len(p.kept)*p.size >= keptBytes {
		clear(p.kept)
	}
	p.kept[no] = b
	return b, nil
}

// stagedTxn is a view of the private copy with one more transaction applied. The copy still shows the
// previous state, so the two can be compared.
type next struct {
	*private
	count   uint32
	pages   map[uint32]int64
	written []uint32
}

// PageCount returns the number of pages after the transaction.
func (n *next) PageCount() uint32 { return n.count }

// Page returns a page as of the end of the transaction.
func (n *next) Page(no uint32) ([]byte, error) {
	if at, ok := n.pages[no]; ok {
		return n.fresh.read(at, n.size)
	}
	return n.private.Page(no)
}

// stage spools the pages of txn and returns a view of the database after it.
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

// advance makes a staged transaction the current state of the copy.
func (p *private) become(n *next) {
	maps.Copy(p.newer, n.pages)
	p.count = n.count
}

// write writes the pending pages to the file, without syncing, and returns their total size.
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

// sync truncates the file if the database has shrunk, and then syncs it.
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
