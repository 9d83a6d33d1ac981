package changelog

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/lsnode/lsnode/internal/optional/rows"
	"github.com/lsnode/lsnode/walstream"
)

// id identifies a change event, so that a client can resume after it on any node. Its text starts with a
// bookmark, which is a string that identifies a commit:
//
//	lsb1-…       the end of that transaction
//	lsb1-…-17    the 17th event of that transaction
//
// While a client is receiving the existing rows of tables, the id also records how far it got. Table names,
// rowids and keys are in hexadecimal:
//
//	lsb1-…-17-6f726465-800000000000002a
//	             table "orde" has been read up to rowid 42
//	lsb1-…-0-746167-k0161
//	             the WITHOUT ROWID table "tag" has been read up to a key
//
// A backfill resends only some tables. It adds the suffix "-b" and the names of the tables that are still
// waiting:
//
//	lsb1-…-0-78--b_79_7a
//	             table "x" (78) is starting; "y" (79) and "z" (7a) are waiting
//
// The name 00, which no table can have, precedes the waiting tables that the client already follows. Older lsnode
// versions ignore it like any missing table.
//
// If transactions are missing from a node's transaction log, the node records their net effect as one merged
// transaction. The bookmark then identifies the last commit before the gap:
//
//	lsb1-…-0.17  the 17th event of the merged transaction
//
// A client that disconnects in the middle of a merged transaction receives it again from its start. If the
// client reconnects to a node that did not merge those transactions, it gets a [Begin] event and all rows.
type id struct {
	at    walstream.Position
	event int // event number within the transaction, or 0
	// mergedEvent numbers the events of a merged transaction, starting at 1. A merged transaction is the net
	// effect of several commits, and id.at is then the position before them. For an ordinary transaction,
	// mergedEvent is 0.
	mergedEvent int
	// scan records how far the client is in receiving the existing rows of tables. It is nil if the client is
	// receiving only changes.
	scan *scanPos
}

func (i id) String() string {
	if i.scan != nil {
		return string(i.scan.append(i.appendBeforeScan(nil)))
	}
	if i.event == 0 && i.mergedEvent == 0 {
		return i.at.Bookmark()
	}
	return string(i.appendEvent(make([]byte, 0, 80)))
}

// appendEvent appends the bookmark and the event's number.
func (i id) appendEvent(b []byte) []byte {
	b = strconv.AppendInt(append(append(b, i.at.Bookmark()...), '-'), int64(i.event), 10)
	if i.mergedEvent > 0 {
		b = strconv.AppendInt(append(b, '.'), int64(i.mergedEvent), 10)
	}
	return b
}

// appendBeforeScan appends the part of an ID that precedes the progress of a snapshot.
func (i id) appendBeforeScan(b []byte) []byte { return append(i.appendEvent(b), '-') }

// resendMark separates scanPos.queue from scanPos.resend in an event ID.
const resendMark = "\x00"

// append appends the progress of a snapshot as it appears in an event ID.
func (p *scanPos) append(b []byte) []byte {
	b = append(hex.AppendEncode(b, []byte(p.table)), '-')
	if p.key != "" {
		b = hex.AppendEncode(append(b, 'k'), []byte(p.key))
	} else if p.begun {
		b = hex.AppendEncode(b, binary.BigEndian.AppendUint64(make([]byte, 0, 8), uint64(p.rowid)^1<<63))
	}
	if p.backfill {
		b = append(b, "-b"...)
		names := p.queue
		if len(p.resend) > 0 {
			names = slices.Concat(p.queue, []string{resendMark}, p.resend)
		}
		for _, name := range names {
			b = hex.AppendEncode(append(b, '_'), []byte(name))
		}
	}
	return b
}

// parseID is the inverse of String.
func parseID(s string) (i id, err error) {
	parts := strings.Split(s, "-")
	if i.at, err = walstream.ParseBookmark(strings.Join(parts[:min(2, len(parts))], "-")); err != nil {
		return id{}, err
	}
	bad := fmt.Errorf("parse %q: not a bookmark or a change ID", s)
	if len(parts) > 2 {
		event, later, merged := strings.Cut(parts[2], ".")
		i.event, err = strconv.Atoi(event)
		if merged && err == nil {
			i.mergedEvent, err = strconv.Atoi(later)
		}
		if err != nil || i.event < 0 || merged && (i.event > 0 || i.mergedEvent < 1) {
			return id{}, bad
		}
	}
	if len(parts) > 3 {
		if i.scan = parseScan(parts[3:]); i.scan == nil {
			return id{}, bad
		}
	}
	return i, nil
}

// parseScan parses the dash-separated fields of [scanPos.append]. It returns nil if they are invalid.
func parseScan(fields []string) *scanPos {
	valid := len(fields) == 2 || len(fields) == 3
	if !valid {
		return nil
	}
	decode := func(s string) string {
		b, err := hex.DecodeString(s)
		valid = valid && err == nil
		return string(b)
	}
	p := &scanPos{table: decode(fields[0]), begun: fields[1] != "", backfill: len(fields) == 3}
	if key, ok := strings.CutPrefix(fields[1], "k"); ok {
		p.key = rows.Cursor(decode(key))
		valid = valid && key != ""
	} else if p.begun {
		n, err := strconv.ParseUint(fields[1], 16, 64)
		p.rowid, valid = int64(n^1<<63), valid && err == nil
	}
	if p.backfill {
		names := strings.Split(fields[2], "_")
		valid = valid && names[0] == "b"
		for _, name := range names[1:] {
			p.queue = append(p.queue, decode(name))
		}
		if i := slices.Index(p.queue, resendMark); i >= 0 {
			p.queue, p.resend = p.queue[:i:i], p.queue[i+1:]
		}
	}
	if !valid {
		return nil
	}
	return p
}
