package changelog

import (
	"encoding/json"
	"errors"
	"io"
	"os"

	"github.com/lsnode/lsnode/walstream"
)

// cursor is a reader's place in the list. One goroutine uses it.
type cursor struct {
	list *list
	no   uint64 // of the file
	off  int64
	file *os.File // nil: not opened yet
}

// errBehind says that the list does not go back so far any more.
var errBehind = errors.New("the list of changes begins later")

// end returns a cursor at the list's end.
func (l *list) end() cursor {
	l.mu.Lock()
	defer l.mu.Unlock()
	last := l.files[len(l.files)-1]
	return cursor{list: l, no: last.no, off: last.size}
}

// before tells whether a cursor has more to read up to another one.
func (c *cursor) before(d cursor) bool { return c.no < d.no || c.no == d.no && c.off < d.off }

// next returns the next entry, or io.EOF at the list's end. A file that was removed meanwhile is [errBehind].
func (c *cursor) next() (kind byte, data []byte, err error) {
	for {
		size, last, err := c.list.reaches(c.no)
		if err != nil {
			return 0, nil, err
		}
		if c.off < size {
			if c.file == nil {
				if c.file, err = os.Open(c.list.path(c.no)); errors.Is(err, os.ErrNotExist) {
					return 0, nil, errBehind
				} else if err != nil {
					return 0, nil, err
				}
			}
			kind, data, err := readEntry(c.file, c.off, size)
			c.off += entrySize + int64(len(data))
			return kind, data, err
		}
		if last {
			return 0, nil, io.EOF
		}
		c.close()
		c.no, c.off = c.no+1, 0
	}
}

// reaches returns how much of a file is whole, and whether it is the last one.
func (l *list) reaches(no uint64) (size int64, last bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, f := range l.files {
		if f.no == no {
			return f.size, i == len(l.files)-1, nil
		}
	}
	return 0, false, errBehind
}

func (c *cursor) close() {
	if c.file != nil {
		_ = c.file.Close() // only read from
		c.file = nil
	}
}

// same tells whether a database has the same content at two positions. A new epoch changes nothing.
func same(p, q walstream.Position) bool { return p.TXID == q.TXID && p.Checksum == q.Checksum }

// find returns a cursor before what follows a position; within: before the transaction that ends there. [errBehind]:
// the list begins later. [errInside]: the list has nothing of that position.
func (l *list) find(pos walstream.Position, within bool) (_ cursor, err error) {
	c := cursor{list: l, no: l.fileOf(pos, within)}
	if c.no == 0 {
		return c, errBehind
	}
	defer c.close()
	for {
		here := cursor{list: l, no: c.no, off: c.off}
		kind, data, err := c.next()
		if err == io.EOF && !within {
			return here, nil
		}
		if err == io.EOF {
			err = errInside
		}
		if err != nil {
			return c, err
		}
		if kind == entryPart || kind == entryEnd {
			continue
		}
		var h head
		if err := json.Unmarshal(data, &h); err != nil {
			return c, errListDamaged
		}
		switch {
		case within && kind == entryHead && same(h.Post, pos):
			return here, nil
		case h.Post.Compare(pos) <= 0:
		case kind == entryHead && !h.follows(pos) || within:
			return c, errInside
		default: // whoever reads on into a new beginning is told
			return here, nil
		}
	}
}

// fileOf returns the number of the file in which a position is, or which ends before it; 0: there is none.
func (l *list) fileOf(pos walstream.Position, within bool) (no uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, f := range l.files {
		if order := f.first.Compare(pos); order < 0 || order == 0 && !within {
			no = f.no
		}
	}
	return no
}

// follows tells whether nothing has changed between a position and the transaction, which is the first one that ends
// after it. A position that is in the middle of it, or that a failover has left behind, is none of those.
func (h *head) follows(pos walstream.Position) bool {
	return same(h.Pre, pos) || h.Pre.Compare(pos) > 0 && pos.TXID < h.Pre.TXID
}

// errInside says that the list has nothing of a position.
var errInside = errors.New("the list of changes has no such place: it is of another database, commits were merged there, or a failover has left them behind")
