package changelog

import (
	"encoding/json"
	"errors"
	"io"
	"os"

	"github.com/lsnode/lsnode/walstream"
)

// cursor is a reader's position in the change log. It is not safe for concurrent use.
type cursor struct {
	store *store
	no    uint64 // segment number
	off   int64
	file  *os.File // opened on first read
}

// errBehind means that the requested part of the change log is no longer retained.
var errBehind = errors.New("the list of changes begins later")

// end returns a cursor at the end of the committed entries.
func (l *store) end() cursor {
	l.mu.Lock()
	defer l.mu.Unlock()
	last := l.segments[len(l.segments)-1]
	return cursor{store: l, no: last.no, off: last.size}
}

// before reports whether c precedes d.
func (c *cursor) before(d cursor) bool { return c.no < d.no || c.no == d.no && c.off < d.off }

// next returns the next entry. It returns io.EOF at the end of the change log, and [errBehind] if the
// cursor's segment has been removed.
func (c *cursor) next() (kind byte, data []byte, err error) {
	for {
		size, last, err := c.store.segmentSize(c.no)
		if err != nil {
			return 0, nil, err
		}
		if c.off < size {
			if c.file == nil {
				if c.file, err = os.Open(c.store.path(c.no)); errors.Is(err, os.ErrNotExist) {
					return 0, nil, errBehind
				} else if err != nil {
					return 0, nil, err
				}
			}
			kind, data, err := readEntry(c.file, c.off, size)
			c.off += entryHeaderSize + int64(len(data))
			return kind, data, err
		}
		if last {
			return 0, nil, io.EOF
		}
		c.close()
		c.no, c.off = c.no+1, 0
	}
}

// segmentSize returns the committed size of segment no and whether it is the last segment.
func (l *store) segmentSize(no uint64) (size int64, last bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, f := range l.segments {
		if f.no == no {
			return f.size, i == len(l.segments)-1, nil
		}
	}
	return 0, false, errBehind
}

func (c *cursor) close() {
	if c.file != nil {
		_ = c.file.Close() // read-only, so the error is irrelevant
		c.file = nil
	}
}

// sameContent reports whether a database has the same content at p and q. It ignores the epoch.
func sameContent(p, q walstream.Position) bool { return p.TXID == q.TXID && p.Checksum == q.Checksum }

// find returns a cursor at the first entry after pos or, if within is set, at the start of the transaction
// that ends at pos. It returns [errBehind] if the change log starts after pos, and [errUnknownPosition] if
// pos is not a transaction boundary in it.
func (l *store) find(pos walstream.Position, within bool) (_ cursor, err error) {
	c := cursor{store: l, no: l.segmentFor(pos, within)}
	if c.no == 0 {
		return c, errBehind
	}
	defer c.close()
	for {
		here := cursor{store: l, no: c.no, off: c.off}
		kind, data, err := c.next()
		if err == io.EOF && !within {
			return here, nil
		}
		if err == io.EOF {
			err = errUnknownPosition
		}
		if err != nil {
			return c, err
		}
		if kind == entryPart || kind == entryEnd {
			continue
		}
		var h head
		if err := json.Unmarshal(data, &h); err != nil {
			return c, errCorrupt
		}
		switch {
		case within && kind == entryHead && sameContent(h.Post, pos):
			return here, nil
		case h.Post.Compare(pos) <= 0:
		case kind == entryHead && !h.follows(pos) || within:
			return c, errUnknownPosition
		default: // if this entry is a reset, the reader gets a Begin event from it
			return here, nil
		}
	}
}

// segmentFor returns the number of the segment in which find starts searching for pos, or 0 if all segments
// start too late.
func (l *store) segmentFor(pos walstream.Position, within bool) (no uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, f := range l.segments {
		if order := f.first.Compare(pos); order < 0 || order == 0 && !within {
			no = f.no
		}
	}
	return no
}

// follows reports whether a reader at pos can continue with h, the first transaction that ends after pos,
// without missing a change. It is false if pos is inside h or was lost in a failover.
func (h *head) follows(pos walstream.Position) bool {
	return sameContent(h.Pre, pos) || h.Pre.Compare(pos) > 0 && pos.TXID < h.Pre.TXID
}

// errUnknownPosition means that a position is not a transaction boundary in this change log.
var errUnknownPosition = errors.New("the list of changes has no such place: it is of another database, commits were merged there, or a failover has left them behind")
