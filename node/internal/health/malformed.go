package health

import (
	"fmt"
	"strconv"

	"github.com/lsnode/lsnode/internal/shellword"
)

// malformedHelp ends the advice for any malformed database.
const malformedHelp = `; see "is malformed" in docs/troubleshooting.md; lsnode accept on that host silences this problem`

// MalformedRemedy returns the advice for a malformed database. restoreTXID is the last intact restore point in
// hexadecimal, or empty if it cannot be restored.
func MalformedRemedy(database, restoreTXID string) string {
	advice, restorable := restoreAdvice(database, restoreTXID)
	if !restorable {
		advice += ", so run .recover in sqlite3 on a copy of the file"
	}
	return advice + malformedHelp
}

// IndexRemedy is like [MalformedRemedy] if an index and its table differ in size. REINDEX would erase the last trace of
// any rows that the table has lost.
func IndexRemedy(database, restoreTXID string) string {
	advice, _ := restoreAdvice(database, restoreTXID)
	return advice + "; the table may be what lacks rows, so copy the database and run PRAGMA integrity_check on the copy " +
		"before any REINDEX" + malformedHelp
}

// restoreAdvice returns the advice to restore the last intact state, or says that none is known.
func restoreAdvice(database, restoreTXID string) (advice string, restorable bool) {
	txid, err := strconv.ParseUint(restoreTXID, 16, 64)
	if err != nil {
		return "no backup is known to be intact", false
	}
	return fmt.Sprintf("before it expires, restore the last intact state beside the live file with \"lsnode restore %s\"",
		shellword.Arguments(database, fmt.Sprintf("--txid %d -o FILE", txid))), true
}
