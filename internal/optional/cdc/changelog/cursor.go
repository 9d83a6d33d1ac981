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
	return l.endLocked()
}

func (l *store) endLocked() cursor {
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

// find returns the place in the change log where a client resumes, given the ID of the client's last event. For
// an event inside a transaction, that is the transaction's start.
//
// The error is [errBehind] if the change log does not reach back that far. It is [errUnknownPosition] if find
// cannot determine which changes the client has, for example after a failover.
//
// The change log can omit commits that changed no rows, so find may need to look elsewhere for the client's
// last commit. The callback must report whether a commit is in the node's transaction log, which is separate
// from the change log.
func (l *store) find(from id, logged func(walstream.Position) bool) (cursor, error) {
	pos, within := from.at, from.event > 0
	c := cursor{store: l, no: l.segmentFor(pos, within)}
	if c.no == 0 {
		return c, errBehind
	}
	defer c.close()
	// True if the change log has been read exactly up to the client's last commit. Only the TXID and checksum
	// are compared, not the epoch.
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
		// The client stopped partway through this transaction, so resume at its start. The client's position
		// counts events from that start. The count is not valid for a merged transaction, which combines
		// several commits.
		case within && kind == entryHead && h.Post == pos && !h.Merged:
			return here, nil
		case h.Post.Compare(pos) <= 0:
			matched = sameContent(h.Post, pos)
		case within:
			return c, errUnknownPosition
		// The next entry marks a reset of the change log, so some changes may be missing. Resume there anyway,
		// because reading a reset entry makes the client receive all rows again.
		case kind == entryReset:
			return here, nil
		// The client stopped partway through a merged transaction, in which another node had recorded the net
		// effect of several commits. This node recorded those commits separately, so it cannot determine which
		// changes the client already has.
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
//
// Pass within=true to find the segment that contains the transaction ending at pos. A segment that starts
// exactly at pos has only later transactions, so it is then excluded.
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

// follows reports whether a client that stopped at pos can continue with h without missing any row changes. h
// must be the first change log entry that ends after pos.
//
// h may start later than pos, because commits that change no rows can lack an entry. But a failover may also
// have discarded the commit at pos. To rule that out, the callback must confirm that pos is in the node's
// transaction log.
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
