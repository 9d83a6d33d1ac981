package engine

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/lsnode/lsnode/node/api/hrana"
)

// SQLite result codes used by this package.
const (
	codeError      = 1
	codeBusy       = 5
	codeNoMem      = 7
	codeReadonly   = 8
	codeInterrupt  = 9
	codeIOErr      = 10
	codeCorrupt    = 11
	codeFull       = 13
	codeCantOpen   = 14
	codeProtocol   = 15
	codeConstraint = 19
	codeMismatch   = 20
	codeAuth       = 23
	codeNotADB     = 26
	codeRow        = 100
	codeDone       = 101
)

// sqliteError is an error that is reported to the client with an SQLite result code.
type sqliteError struct {
	code    int // extended result code
	message string
}

func (e *sqliteError) Error() string { return e.message }

// isCode reports whether err is an SQLite error with the given primary result code.
func isCode(err error, code int) bool {
	var e *sqliteError
	return errors.As(err, &e) && e.code&0xff == code
}

// Errors that reject a whole pipeline (the list of SQL requests in one client message). The pipeline has had no
// effect.
var (
	errNeedsPrimary = errors.New("the request must run on the primary")
	errBusy         = errors.New("too many SQL requests are running or waiting on this node, and this one was not run; retry it")
	errTooLong      = errors.New("the request has too many statements")
)

// Errors for one statement.
var (
	errLocked      = &sqliteError{code: codeBusy, message: "database is locked"}
	errInterrupted = &sqliteError{code: codeInterrupt, message: "interrupted"}
	errReadonly    = &sqliteError{code: codeReadonly, message: "attempt to write a readonly database"}
	errTooLarge    = &hrana.Error{Code: hrana.ResponseTooLarge,
		Message: fmt.Sprintf("the response would exceed %d bytes, and nothing was changed; select fewer rows with LIMIT",
			maxResponse)}
	errTempLost = &hrana.Error{Code: hrana.TempLost,
		Message: fmt.Sprintf("this connection has lost its temporary objects, because of a change of primary, a timeout "+
			"or the limit of %d held connections; reconnect and create them again", maxOpen)}
	errNoMemory = &hrana.Error{Code: hrana.Busy,
		Message: "other responses are using the memory for SQL, and nothing was changed; retry, or raise --sql-memory"}
)

// buildTags enable the SQLite features in optionalFeatures.
const buildTags = "sqlite_fts5,sqlite_math_functions,sqlite_dbstat"

// optionalFeatures lists the SQLite features that require a Go build tag. Each key is a SQLite compile-time
// option. Its value matches the error that SQLite reports when the feature is missing.
var optionalFeatures = map[string]*regexp.Regexp{
	"ENABLE_FTS5":        regexp.MustCompile(`(?i)no such module: fts5(vocab)?$`),
	"ENABLE_DBSTAT_VTAB": regexp.MustCompile(`(?i)no such (module|table): (main\.)?dbstat$`),
	"ENABLE_MATH_FUNCTIONS": regexp.MustCompile(`(?i)(no such|unknown) function: ` +
		`(a?(cos|sin|tan)h?|atan2|ceil|ceiling|degrees|exp|floor|ln|log|log10|log2|mod|pi|pow|power|radians|sqrt|trunc)(\(\))?$`),
}

// buildHint returns advice to append to an SQLite error message, if the error is about an optional feature that
// this binary was built without. Otherwise it returns "". The function argument reports whether SQLite has a
// given compile-time option.
func buildHint(message string, compiled func(option string) bool) string {
	for option, pattern := range optionalFeatures {
		if !compiled(option) && pattern.MatchString(message) {
			return ": this lsnode binary was built without that SQLite feature; use a release, or build with -tags " + buildTags
		}
	}
	return ""
}

// clientError converts err to the protocol error that is sent to the client. A long message counts against
// the response's size limit, and is replaced if it does not fit.
func (r *request) clientError(err error) *hrana.Error {
	var (
		e      *hrana.Error
		sqlite *sqliteError
	)
	switch {
	case errors.As(err, &e):
	case errors.As(err, &sqlite):
		text := "SQLite error: " + err.Error()
		switch {
		case isCode(err, codeError):
			text += buildHint(sqlite.message, compiledWith)
		case isCode(err, codeFull):
			text += "; free space beside the database, or for temporary files in the data directory (or SQLITE_TMPDIR)"
		case isCode(err, codeNoMem):
			text += "; raise --sql-memory, or use sqlite3 on the primary"
		case isCode(err, codeCorrupt) && strings.Contains(text, "shadow table"):
			text += shadowTriggerHint(r.path)
		case isCode(err, codeAuth):
			text += ": lsnode refuses ATTACH, VACUUM, PRAGMA temp.schema_version, and pragmas that affect " +
				"other connections; use sqlite3 on the primary"
		case isCode(err, codeBusy) && r.inTransaction():
			text += ": another client is writing or has written; send ROLLBACK, and retry with BEGIN IMMEDIATE"
		}
		e = &hrana.Error{Code: hrana.SQLiteCode(sqlite.code), Message: text}
	default:
		e = &hrana.Error{Code: "SQLITE_ERROR", Message: err.Error()}
	}
	if !r.chargeError(e) {
		return &hrana.Error{Code: e.Code, Message: "the error message does not fit in the response"}
	}
	return e
}
