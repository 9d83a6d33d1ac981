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
var errBehind = errors.New("the change log starts after this position")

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
		_ = c.file.Close() // The file is only read, so a Close error is irrelevant.
		c.file = nil
	}
}

// sameContent reports whether a database has the same content at p and q. It ignores the epoch.
func sameContent(p, q walstream.Position) bool { return p.TXID == q.TXID && p.Checksum == q.Checksum }

// find returns the cursor at which a reader resumes after the given event. That is the next entry or, if the
// event is inside a transaction, the start of that transaction. find returns [errBehind] if the change log
// starts later. It returns [errUnknownPosition] if it cannot determine which changes the reader already has.
//
// The epoch and TXID of an event can fall within the change log's range although its commit was lost in a
// failover. So find also compares checksums. A transaction without events may have no entry to compare with.
// For that case, the function passed as the last argument reports whether the transaction log contains a
// position.
func (l *store) find(from id, logged func(walstream.Position) bool) (cursor, error) {
	pos, within := from.at, from.event > 0
	c := cursor{store: l, no: l.segmentFor(pos, within)}
	if c.no == 0 {
		return c, errBehind
	}
	defer c.close()
	// matched is set if the last entry read so far ends at the reader's TXID and checksum.
	matched := false
	for {
		here := cursor{store: l, no: c.no, off: c.off}
		kind, data, err := c.next()
		if err == io.EOF && matched && !within && from.mergedEvent == 0 {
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
		// The reader stopped inside the transaction that this entry describes, so resume at the entry's start.
		// An entry that combines several transactions is excluded, because its event numbers differ from the
		// ones that the reader saw.
		case within && kind == entryHead && h.Post == pos && !h.Merged:
			return here, nil
		case h.Post.Compare(pos) <= 0:
			matched = sameContent(h.Post, pos)
		case within:
			return c, errUnknownPosition
		// The change log was restarted at this entry. Resume here, so that the reader gets a Begin event and
		// all rows.
		case kind == entryReset:
			return here, nil
		// The reader comes from a node that recorded several transactions as one entry, and it stopped inside
		// that entry. This node recorded them separately, so it cannot determine which changes the reader
		// already has.
		case from.mergedEvent > 0 && !h.Merged:
			return c, errUnknownPosition
		case matched || h.follows(kind, pos, logged):
			return here, nil
		default:
			return c, errUnknownPosition
		}
	}
}

// segmentFor returns the number of the last segment file that starts at or before pos, or 0 if there is none.
// If the within argument is true, the reader stopped inside the transaction that ends at pos, and the segment
// must start strictly before pos.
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

// follows reports whether a reader at pos can continue with the entry whose header is h. The caller passes the
// first entry that ends after pos. The result is true if the entry starts from the same database content as
// pos. It is also true if pos precedes the entry and the callback finds pos in the transaction log.
func (h *head) follows(kind byte, pos walstream.Position, logged func(walstream.Position) bool) bool {
	start := h.Pre
	if kind == entryMark {
		start = h.Post
	}
	return sameContent(start, pos) || pos.Compare(start) < 0 && logged(pos)
}

// errUnknownPosition means that a position is not known to be a transaction boundary in this change log.
var errUnknownPosition = errors.New("the change log does not contain this position: " +
	"its commit was lost in a failover, recovery or restore, was merged with others, or belongs to another database")
