package changelog

import (
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"

	"github.com/lsnode/lsnode/walstream"
)

// id identifies an event on every node, by the bookmark of its transaction and its number within that
// transaction. During a snapshot it also records the snapshot's progress. The text forms are:
//
//	lsb1-…       the end of the transaction
//	lsb1-…-17    its 17th event
//	lsb1-…-0.17  the 17th event of a merged transaction that follows the bookmark
//	lsb1-…-17-6f726465-800000000000002a
//	             event 17, during a snapshot that has read table "orde" up to rowid 42
//
// Other nodes may have several transactions in place of a merged one, so a reader that disconnects inside
// it resumes at the bookmark.
type id struct {
	at          walstream.Position
	event       int      // event number, or 0 for the end of the transaction
	mergedEvent int      // event number in a merged transaction that follows at, or 0
	scan        *scanPos // nil unless a snapshot is in progress
}

// scanPos is the progress of a snapshot. Tables are read in name order, so all tables that sort before
// table are complete.
type scanPos struct {
	table string // name folded by rows.Fold; empty before the first table
	begun bool   // some rows of the table have been read
	rowid int64  // last rowid read
}

func (i id) String() string {
	s := i.at.Bookmark()
	if i.event > 0 || i.mergedEvent > 0 || i.scan != nil {
		s += "-" + strconv.Itoa(i.event)
	}
	if i.mergedEvent > 0 {
		s += "." + strconv.Itoa(i.mergedEvent)
	}
	if p := i.scan; p != nil {
		s += "-" + hex.EncodeToString([]byte(p.table)) + "-"
		if p.begun {
			s += fmt.Sprintf("%016x", uint64(p.rowid)^1<<63)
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
	bad := fmt.Errorf("parse %q: it is no bookmark, and no ID of a change", s)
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
	switch len(parts) {
	case 2, 3:
		return i, nil
	case 5:
	default:
		return id{}, bad
	}
	table, err := hex.DecodeString(parts[3])
	if err != nil {
		return id{}, bad
	}
	i.scan = &scanPos{table: string(table)}
	if parts[4] != "" {
		n, err := strconv.ParseUint(parts[4], 16, 64)
		if err != nil {
			return id{}, bad
		}
		i.scan.begun, i.scan.rowid = true, int64(n^1<<63)
	}
	return i, nil
}
