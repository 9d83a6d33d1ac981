package changelog

import (
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/rows"
)

// id identifies an event on every node. It consists of the bookmark (a string that identifies a commit) of the
// event's transaction, and the event's number within that transaction. While a reader is being sent the
// existing rows (a snapshot), the id also records the snapshot's progress. The text forms are:
//
//	lsb1-…          the end of the transaction
//	lsb1-…-17       its 17th event
//	lsb1-…-0.17     the 17th event of a merged transaction that follows the bookmark
//	lsb1-…-17-6f726465-800000000000002a
//	                event 17, during a snapshot that has read table "orde" up to rowid 42
//	lsb1-…-0-746167-k0161
//	                a snapshot that has read the WITHOUT ROWID table "tag" up to a key
//	lsb1-…-0-61--b_62_63
//	                a resend of some tables that has started "a", with "b" and "c" to follow
//
// A merged transaction is several transactions that one node recorded as one. A reader that disconnects inside
// it receives it again from its start. If the reader reconnects to a node that recorded those transactions
// separately, it gets a [Begin] event and all rows.
type id struct {
	at    walstream.Position
	event int // event number within the transaction, or 0
	// mergedEvent is the event's number within a merged transaction (several transactions recorded as one), or
	// 0. If it is not 0, id.at holds the position that precedes the merged transaction.
	mergedEvent int
	scan        *scanPos // nil unless a snapshot is in progress
}

func (i id) String() string {
	s := i.at.Bookmark()
	if i.event > 0 || i.mergedEvent > 0 || i.scan != nil {
		s += "-" + strconv.Itoa(i.event)
	}
	if i.mergedEvent > 0 {
		s += "." + strconv.Itoa(i.mergedEvent)
	}
	if i.scan != nil {
		s += "-" + i.scan.String()
	}
	return s
}

// String encodes the progress of a snapshot as it appears in an event ID.
func (p *scanPos) String() string {
	s := hex.EncodeToString([]byte(p.table)) + "-"
	if p.key != "" {
		s += "k" + hex.EncodeToString([]byte(p.key))
	} else if p.begun {
		s += fmt.Sprintf("%016x", uint64(p.rowid)^1<<63)
	}
	if p.backfill {
		s += "-b"
		for _, name := range p.queue {
			s += "_" + hex.EncodeToString([]byte(name))
		}
	}
	return s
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

// parseScan parses the dash-separated fields of [scanPos.String]. It returns nil if they are invalid.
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
	}
	if !valid {
		return nil
	}
	return p
}
