package changelog

import (
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"

	"github.com/lsnode/lsnode/walstream"
)

// id names an event, on every node: the bookmark of its transaction, and its number in that. While all rows are read it
// also says how far that is.
//
//	lsb1-…             the transaction is whole
//	lsb1-…-17          its 17th event
//	lsb1-…-0.17        the 17th event after it of what this node has merged: other nodes have several transactions
//	                   there, so whoever is cut off begins after the one that the ID names
//	lsb1-…-17-6f726465-800000000000002a    the same, when the rows up to 42 of a table had been read
type id struct {
	at    walstream.Position
	event int    // 0: all of them
	later int    // number of an event after it, of several transactions that were merged; 0: none
	place *place // nil: no rows are read
}

// place is how far all rows have been read: tables before this one in the order of their names are done.
type place struct {
	table string // as package rows folds it; "": none was begun
	begun bool   // some rows of it were read
	rowid int64  // the last of them
}

func (i id) String() string {
	s := i.at.Bookmark()
	if i.event > 0 || i.later > 0 || i.place != nil {
		s += "-" + strconv.Itoa(i.event)
	}
	if i.later > 0 {
		s += "." + strconv.Itoa(i.later)
	}
	if p := i.place; p != nil {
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
			i.later, err = strconv.Atoi(later)
		}
		if err != nil || i.event < 0 || merged && (i.event > 0 || i.later < 1) {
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
	i.place = &place{table: string(table)}
	if parts[4] != "" {
		n, err := strconv.ParseUint(parts[4], 16, 64)
		if err != nil {
			return id{}, bad
		}
		i.place.begun, i.place.rowid = true, int64(n^1<<63)
	}
	return i, nil
}
