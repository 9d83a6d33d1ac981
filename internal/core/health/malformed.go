package health

import (
	"fmt"
	"strconv"

	"github.com/lsnode/lsnode/internal/sys/quickcheck/finding"
	"github.com/lsnode/lsnode/internal/sys/shellword"
)

// MalformedRemedy returns the advice for a malformed database. detail is SQLite's finding. restoreTXID is the last intact
// restore point in hexadecimal, or empty if it cannot be restored.
func MalformedRemedy(database, detail, restoreTXID string) string {
	advice := "no backup is known to be intact"
	txid, err := strconv.ParseUint(restoreTXID, 16, 64)
	restorable := err == nil
	if restorable {
		advice = fmt.Sprintf("before it expires, restore the last intact state beside the live file with \"lsnode restore %s\"",
			shellword.Arguments(database, fmt.Sprintf("--txid %d -o FILE", txid)))
	}
	switch {
	case finding.IsIndexCount(detail): // REINDEX would erase the last trace of any rows that the table has lost
		advice += "; the table may be what lacks rows, so copy the database and run PRAGMA integrity_check on the copy before any REINDEX"
	case !restorable:
		advice += ", so run .recover in sqlite3 on a copy of the file"
	}
	return advice + `; see "is malformed" in docs/troubleshooting.md; lsnode accept on that host silences this problem`
}
