package changelog

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"

	"github.com/lsnode/lsnode/internal/optional/rows"
	"github.com/lsnode/lsnode/walstream"
)

// pageCacheBytes limits the memory that one [privateCopy] of a database uses to cache pages.
const pageCacheBytes = 8 << 20

// privateCopy is a copy of the database that is used to work out which rows a transaction changed. It supplies
// the old version of each page that the transaction wrote.
//
// New pages are buffered, and written to the file only after their change events are durable. It implements
// [rows.Pages] and is not safe for concurrent use.
type privateCopy struct {
	file    *os.File
	size    int // page size in bytes
	count   uint32
	pending map[uint32]int64 // offset in spool of each page not yet written to the file
	spool   spool
	cache   map[uint32][]byte // pages read from the file
}

func newPrivateCopy(file *os.File, dir string, size int, count uint32) *privateCopy {
	return &privateCopy{file: file, size: size, count: count, pending: map[uint32]int64{}, spool: spool{dir: dir},
		cache: map[uint32][]byte{}}
}

var _ rows.Pages = (*privateCopy)(nil)

// PageCount returns the number of pages in the database.
func (p *privateCopy) PageCount() uint32 { return p.count }

// Page returns a page. The data is valid until the next call to write.
func (p *privateCopy) Page(no uint32) ([]byte, error) {
	if at, ok := p.pending[no]; ok {
		return p.spool.read(at, p.size)
	}
	if b := p.cache[no]; b != nil {
		return b, nil
	}
	b := make([]byte, p.size)
	// Pages past the end of the file read as zeros.
	if _, err := p.file.ReadAt(b, int64(no-1)*int64(p.size)); err != nil && err != io.EOF {
		return nil, fmt.Errorf("read the private copy: %w", err)
	}
	if len(p.cache)*p.size >= pageCacheBytes {
		clear(p.cache)
	}
	p.cache[no] = b
	return b, nil
}

// stagedTxn shows the database as it is after one transaction. It is layered over a [privateCopy], which still
// shows the database before that transaction. Comparing the old and new state reveals which rows changed.
type stagedTxn struct {
	*privateCopy
	count   uint32
	pages   map[uint32]int64
	written []uint32
}

// PageCount returns the number of pages after the transaction.
func (n *stagedTxn) PageCount() uint32 { return n.count }

// Page returns a page as of the end of the transaction.
func (n *stagedTxn) Page(no uint32) ([]byte, error) {
	if at, ok := n.pages[no]; ok {
		return n.spool.read(at, n.size)
	}
	return n.privateCopy.Page(no)
}

// stage buffers the pages of txn and returns a view of the database with txn applied. Reads from p still show
// the old state until [privateCopy.advance] is called.
func (p *privateCopy) stage(txn *walstream.Txn) (*stagedTxn, error) {
	n := &stagedTxn{privateCopy: p, count: txn.PageCount, pages: map[uint32]int64{}}
	for page, err := range txn.Pages {
		if err != nil {
			return nil, err
		}
		n.pages[page.No] = p.spool.size
		n.written = append(n.written, page.No)
		if _, err := p.spool.Write(page.Data); err != nil {
			return nil, err
		}
	}
	return n, nil
}

// advance applies a transaction to this copy of the database, so that reads see its changes. The new pages stay
// buffered until [privateCopy.write] is called.
func (p *privateCopy) advance(n *stagedTxn) {
	maps.Copy(p.pending, n.pages)
	p.count = n.count
}

// write writes the buffered pages to the file, without syncing. It skips pages past the end of the database. It
// returns the total size of the buffered pages, including skipped ones.
func (p *privateCopy) write() (int64, error) {
	for _, no := range slices.Sorted(maps.Keys(p.pending)) {
		if no > p.count {
			continue
		}
		b, err := p.spool.read(p.pending[no], p.size)
		if err == nil {
			_, err = p.file.WriteAt(b, int64(no-1)*int64(p.size))
		}
		if err != nil {
			return 0, fmt.Errorf("write the private copy: %w", err)
		}
		delete(p.cache, no)
	}
	bytes := int64(len(p.pending)) * int64(p.size)
	clear(p.pending)
	p.spool.reset()
	return bytes, nil
}

// sync truncates the file if the database has shrunk, and then syncs it.
func (p *privateCopy) sync() error {
	st, err := p.file.Stat()
	if err == nil && st.Size() > int64(p.count)*int64(p.size) {
		err = p.file.Truncate(int64(p.count) * int64(p.size))
	}
	if err = errors.Join(err, p.file.Sync()); err != nil {
		return fmt.Errorf("sync the private copy: %w", err)
	}
	return nil
}
