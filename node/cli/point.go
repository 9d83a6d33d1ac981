package cli

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/lsnode/lsnode/walstream"
)

// pointFlags select a point in a database's history, by TXID or by time.
type pointFlags struct {
	TXID      string `name:"txid" help:"The commit of this number is the last one: 16 hex digits, or a decimal number." placeholder:"X"`
	Timestamp string `help:"The newest commit not after this time is the last one: RFC 3339, \"2006-01-02 15:04:05\" in local time, or a time ago, such as 1h30m." placeholder:"T"`
	OrBefore  bool   `help:"Where the archive has not got just that moment, take the nearest one before it."`
	Exact     bool   `help:"Fail instead of warning if --timestamp falls between two restore points, so that earlier commits may be missing."`
}

// point parses --txid or --timestamp. Both results are zero if neither flag is set.
func (f *pointFlags) point(now time.Time) (txid walstream.TXID, at time.Time, err error) {
	switch {
	case f.TXID != "" && f.Timestamp != "":
		return 0, at, usagef("--txid and --timestamp are both given: give one of them")
	case f.Exact && f.OrBefore:
		return 0, at, usagef("--exact and --or-before contradict each other: pass only one")
	case f.TXID != "":
		txid, err = parseTXID(f.TXID)
	case f.Timestamp != "":
		at, err = parseTime(f.Timestamp, now)
	}
	if err != nil {
		err = usageError{err}
	}
	return txid, at, err
}

// parseTXID parses a nonzero TXID, either as 16 hex digits (as in JSON output) or in decimal (as in text
// output).
func parseTXID(s string) (walstream.TXID, error) {
	txid, err := walstream.ParseTXID(s)
	if err != nil {
		var n uint64
		n, err = strconv.ParseUint(s, 10, 64)
		txid = walstream.TXID(n)
	}
	if err != nil || txid == 0 {
		return 0, fmt.Errorf("commit %q: want 16 hex digits or a decimal number, from 1 on", s)
	}
	return txid, nil
}

// parseTime parses an RFC 3339 time, a local date with an optional time, or a duration before now.
func parseTime(s string, now time.Time) (time.Time, error) {
	if at, err := time.Parse(time.RFC3339Nano, s); err == nil {
		return at, nil
	}
	for _, layout := range []string{"2006-01-02 15:04:05.999999999", "2006-01-02 15:04", time.DateOnly} {
		if at, err := time.ParseInLocation(layout, s, time.Local); err == nil {
			return at, checkTimeZone()
		}
	}
	if ago, err := time.ParseDuration(strings.TrimPrefix(s, "-")); err == nil && ago >= 0 {
		return now.Add(-ago), nil
	}
	return time.Time{},
		fmt.Errorf("time %q: want RFC 3339 (2006-01-02T15:04:05Z), \"2006-01-02 15:04:05\" in local time, or a time ago such as 1h30m",
			s)
}

// checkTimeZone returns an error if TZ names an unknown time zone. Go silently falls back to UTC in that
// case, which would misinterpret a local time.
func checkTimeZone() error {
	zone := strings.TrimPrefix(os.Getenv("TZ"), ":")
	if zone == "" || zone == "UTC" || time.Local.String() != "UTC" {
		return nil
	}
	return fmt.Errorf("time zone TZ=%s is not known: set TZ to a name such as Europe/Berlin, or give the time with its offset (2006-01-02T15:04:05+01:00)",
		zone)
}
