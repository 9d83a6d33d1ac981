package cli

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/lsnode/lsnode/internal/core/units"
	"github.com/lsnode/lsnode/walstream"
)

// pointFlags select a point in a database's history, by TXID or by time.
type pointFlags struct {
	TXID      string `name:"txid" help:"Use the state after this transaction ID, in decimal or as 16 hex digits." placeholder:"X"`
	Timestamp string `help:"Use the state at this time, such as \"2006-01-02 15:04\" in local time, 2006-01-02T15:04:05Z, \"yesterday 14:00\", or 2d for two days ago." placeholder:"T"`
	OrBefore  bool   `help:"If the archive lacks that exact point, use the nearest earlier one, even if it lacks commits from over 5 s before --timestamp."`
	Exact     bool   `help:"Fail instead of warning if --timestamp falls between two restore points, so that earlier commits may be missing."`
}

// point parses --txid or --timestamp. Both results are zero if neither flag is set.
func (f *pointFlags) point(a *app) (txid walstream.TXID, at time.Time, err error) {
	switch {
	case f.TXID != "" && f.Timestamp != "":
		return 0, at, usagef("--txid and --timestamp cannot be used together")
	case f.Exact && f.OrBefore:
		return 0, at, usagef("--exact and --or-before cannot be used together")
	case f.TXID != "":
		txid, err = parseTXID(f.TXID)
	case f.Timestamp != "":
		at, err = a.parseTime("--timestamp", f.Timestamp, time.Now())
	}
	if err != nil {
		err = usageError{err}
	}
	return txid, at, err
}

// parseTXID parses a nonzero TXID, either as 16 hex digits (as in JSON output) or in decimal (as in most text
// output).
func parseTXID(s string) (walstream.TXID, error) {
	txid, err := walstream.ParseTXID(s)
	if err != nil {
		var n uint64
		n, err = strconv.ParseUint(s, 10, 64)
		txid = walstream.TXID(n)
	}
	if err != nil || txid == 0 {
		return 0, fmt.Errorf("invalid transaction ID %q; use 16 hex digits or a decimal number, at least 1", s)
	}
	return txid, nil
}

// parseTime parses the value of a time flag, such as "yesterday 14:00". Unless the value is in RFC 3339 format,
// it also prints the resulting time, so that the user can check it.
func (a *app) parseTime(flag, value string, now time.Time) (time.Time, error) {
	// If TZ names an unknown zone, Go silently uses UTC, which would misinterpret a local time.
	local, zone := time.Local, strings.TrimPrefix(os.Getenv("TZ"), ":")
	if zone != "" && zone != "UTC" && local.String() == "UTC" {
		local = nil
	}
	at, err := units.ParseTime(value, now, local)
	if errors.Is(err, units.ErrNoZone) {
		err = fmt.Errorf("time zone TZ=%s is not known; set TZ to a name such as Europe/Berlin, or add an offset to the time", zone)
	}
	if err != nil {
		return at, fmt.Errorf("%s: %w", flag, err)
	}
	if _, err := time.Parse(time.RFC3339Nano, value); err != nil {
		a.messagef("%s %q means %s\n", flag, value, at.Local().Format("2006-01-02 15:04:05.999 -07:00 MST"))
	}
	return at, nil
}
