package hrana

import (
	"slices"
	"strings"
)

// Error codes that do not come from SQLite. NoPrimary and Busy mean that the request or statement had no
// effect. TransactionLost and TransactionTimeout mean that the client's transaction was aborted or lost.
const (
	NoPrimary          = "NO_PRIMARY"
	TransactionLost    = "TRANSACTION_LOST"
	TransactionTimeout = "TRANSACTION_TIMEOUT"
	Busy               = "TOO_MANY_REQUESTS"

	OutcomeUnknown = "OUTCOME_UNKNOWN" // the request may have taken effect

	// TempLost means that the stream's temporary objects are gone. The statement had no effect, and the client must
	// open a new stream.
	TempLost = "TEMP_LOST"

	ResponseTooLarge = "RESPONSE_TOO_LARGE"
	SQLNotStored     = "SQL_NOT_STORED"
	BadRequest       = "BAD_REQUEST"
)

// sqliteCodes holds the names of SQLite's primary result codes, indexed by number.
var sqliteCodes = []string{
	"OK", "ERROR", "INTERNAL", "PERM", "ABORT", "BUSY", "LOCKED", "NOMEM", "READONLY", "INTERRUPT", "IOERR", "CORRUPT",
	"NOTFOUND", "FULL",
	"CANTOPEN", "PROTOCOL", "EMPTY", "SCHEMA", "TOOBIG", "CONSTRAINT", "MISMATCH", "MISUSE", "NOLFS", "AUTH", "FORMAT",
	"RANGE", "NOTADB", "NOTICE", "WARNING",
}

const sqlitePrefix = "SQLITE_"

// SQLiteCode returns the name of an SQLite result code, such as "SQLITE_BUSY". An extended code maps to its
// primary code, and an unknown code to "SQLITE_ERROR".
func SQLiteCode(number int) string {
	if number &= 0xff; number < len(sqliteCodes) {
		return sqlitePrefix + sqliteCodes[number]
	}
	return sqlitePrefix + "ERROR"
}

// SQLiteNumber returns the numeric SQLite result code of e, or 1 (SQLITE_ERROR) if e did not come from
// SQLite.
func (e *Error) SQLiteNumber() int {
	return max(1, slices.Index(sqliteCodes, strings.TrimPrefix(e.Code, sqlitePrefix)))
}
