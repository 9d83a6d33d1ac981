package sqldriver

import (
	"regexp"
	"slices"
	"strings"
)

// sqlToken matches a comment, a quoted string or name, a word, or any other character except white space.
var sqlToken = regexp.MustCompile("(?s)--[^\n]*|/\\*.*?(?:\\*/|$)|'[^']*'|\"[^\"]*\"|`[^`]*`|\\[[^]]*\\]|\\w+|\\S")

// reportingPragmas lists the pragmas that accept an argument but only read.
var reportingPragmas = []string{
	"FOREIGN_KEY_CHECK", "FOREIGN_KEY_LIST", "INDEX_INFO", "INDEX_LIST", "INDEX_XINFO", "INTEGRITY_CHECK",
	"QUICK_CHECK", "TABLE_INFO", "TABLE_LIST", "TABLE_XINFO",
}

// connectionPragmas lists pragmas that change no rows. After running one through Query, the driver skips its
// wait for replication, which would fail on a follower. Exec does not inspect its SQL, so this list has no
// effect there.
var connectionPragmas = []string{
	"ANALYSIS_LIMIT", "AUTOMATIC_INDEX", "BUSY_TIMEOUT", "CACHE_SIZE", "CACHE_SPILL", "CASE_SENSITIVE_LIKE",
	"CELL_SIZE_CHECK", "CHECKPOINT_FULLFSYNC", "DEFER_FOREIGN_KEYS", "FOREIGN_KEYS", "FULLFSYNC", "HARD_HEAP_LIMIT",
	"IGNORE_CHECK_CONSTRAINTS", "JOURNAL_MODE", "JOURNAL_SIZE_LIMIT", "LEGACY_ALTER_TABLE", "LOCKING_MODE",
	"MAX_PAGE_COUNT", "MMAP_SIZE", "QUERY_ONLY", "READ_UNCOMMITTED", "RECURSIVE_TRIGGERS", "REVERSE_UNORDERED_SELECTS",
	"SECURE_DELETE", "SOFT_HEAP_LIMIT", "SYNCHRONOUS", "TEMP_STORE", "THREADS", "TRUSTED_SCHEMA", "WAL_AUTOCHECKPOINT",
	"WAL_CHECKPOINT",
}

// isReadOnly reports whether every statement in query leaves the database's content unchanged. When in doubt it
// returns false, which makes the caller wait for durability as it does after a write.
func isReadOnly(query string) bool {
	// Most queries are a single SELECT, which needs no tokenizing.
	text := strings.TrimSpace(query)
	if len(text) >= 6 && strings.EqualFold(text[:6], "SELECT") && !strings.Contains(text[:len(text)-1], ";") {
		return true
	}
	var statement []string
	for _, token := range append(sqlToken.FindAllString(query, -1), ";") {
		switch {
		case strings.HasPrefix(token, "--"), strings.HasPrefix(token, "/*"):
		case token != ";":
			statement = append(statement, strings.ToUpper(token))
		case len(statement) > 0 && mayWrite(statement):
			return false
		default:
			statement = statement[:0]
		}
	}
	return true
}

// mayWrite reports whether the statement with the given upper-case tokens may commit a change.
func mayWrite(tokens []string) bool {
	switch tokens[0] {
	case "SELECT", "VALUES", "EXPLAIN":
		return false
	case "WITH": // Detect INSERT and REPLACE by their INTO, because the word REPLACE could also be the replace() function.
		return slices.Contains(tokens, "INTO") || slices.Contains(tokens, "UPDATE") || slices.Contains(tokens, "DELETE")
	case "PRAGMA":
		rest := tokens[1:]
		if len(rest) > 2 && rest[1] == "." { // skip the schema name
			rest = rest[2:]
		}
		if len(rest) == 0 {
			return false
		}
		name := strings.Trim(rest[0], "'\"`[]")
		if len(rest) == 1 {
			return name == "OPTIMIZE" || name == "INCREMENTAL_VACUUM"
		}
		return !slices.Contains(reportingPragmas, name) && !slices.Contains(connectionPragmas, name)
	}
	return true
}
