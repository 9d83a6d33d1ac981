package sqldriver

import (
	"strings"

	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// isReadOnly reports whether every statement in query leaves the database's content unchanged. When in doubt it
// returns false, which makes the caller wait for durability as it does after a write.
func isReadOnly(query string) bool {
	for !sqltext.IsEmpty(query) {
		if !sqltext.Classify(query).ReadOnly() {
			return false
		}
		// Most queries are a single statement, whose remaining tokens need no scanning.
		if !strings.Contains(query[:len(query)-1], ";") {
			break
		}
		_, query = sqltext.Cut(query)
	}
	return true
}
