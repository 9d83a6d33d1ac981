package health

import (
	"fmt"
	"strconv"

	"github.com/lsnode/lsnode/internal/shellword"
)

// MalformedRemedy returns the advice for a malformed database. restoreTXID is the last intact restore point in
// hexadecimal, or empty if it cannot be restored.
func MalformedRemedy(database, restoreTXID string) string {
	const rest = `; see "is malformed" in docs/troubleshooting.md; lsnode accept on that host silences this problem`
	txid, err := strconv.ParseUint(restoreTXID, 16, 64)
	if err != nil {
		return "no backup is known to be intact, so run .recover in sqlite3 on a copy of the file" + rest
	}
	return fmt.Sprintf("before it expires, restore the last intact state beside the live file with \"lsnode restore %s\"%s",
		shellword.Arguments(database, fmt.Sprintf("--txid %d -o FILE", txid)), rest)
}
