package engine

import "strings"

// kind classifies a statement by its first keyword, so that the statement can be scheduled before it is
// compiled. Access control does not rely on it.
type kind int

const (
	kindOther       kind = iota // anything else, such as PRAGMA, EXPLAIN or invalid SQL
	kindQuery                   // SELECT, VALUES or WITH; the last may also write
	kindChange                  // INSERT, REPLACE, UPDATE or DELETE
	kindSchema                  // CREATE, DROP, ALTER, REINDEX or ANALYZE
	kindTransaction             // BEGIN, COMMIT, END, ROLLBACK, SAVEPOINT or RELEASE
)

// cacheable reports whether prepared statements of this kind may be cached. Schema changes are not worth
// reusing. A PRAGMA is unsafe to reuse, because SQLite may apply it while preparing it instead of while running
// it.
func (k kind) cacheable() bool { return k == kindQuery || k == kindChange || k == kindTransaction }

// kindOf returns the kind of the first statement in sql.
func kindOf(sql string) kind {
	switch word, _ := nextWord(skipSeparators(sql)); word {
	case "SELECT", "VALUES", "WITH":
		return kindQuery
	case "INSERT", "REPLACE", "UPDATE", "DELETE":
		return kindChange
	case "CREATE", "DROP", "ALTER", "REINDEX", "ANALYZE":
		return kindSchema
	case "BEGIN", "COMMIT", "END", "ROLLBACK", "SAVEPOINT", "RELEASE":
		return kindTransaction
	}
	return kindOther
}

// control is a statement that starts or ends a whole transaction.
type control int

const (
	notControl    control = iota
	beginDeferred         // BEGIN [DEFERRED]
	beginWrite            // BEGIN IMMEDIATE or BEGIN EXCLUSIVE
	beginReadonly         // libSQL's BEGIN READONLY, which SQLite does not know
	commit                // COMMIT or END
	rollback              // ROLLBACK, but not ROLLBACK TO
)

// controls maps the keywords of a statement, without the optional TRANSACTION, to its meaning.
var controls = map[[2]string]control{
	{"BEGIN"}: beginDeferred, {"BEGIN", "DEFERRED"}: beginDeferred, {"BEGIN", "READONLY"}: beginReadonly,
	{"BEGIN", "IMMEDIATE"}: beginWrite, {"BEGIN", "EXCLUSIVE"}: beginWrite,
	{"COMMIT"}: commit, {"END"}: commit, {"ROLLBACK"}: rollback,
}

// controlOf recognizes a plain BEGIN, COMMIT, END or ROLLBACK as the first statement in sql. It returns that
// statement's meaning and the text after it. For any other statement, including those that use savepoints, it
// returns notControl.
func controlOf(sql string) (_ control, rest string) {
	var words [2]string
	rest = skipSeparators(sql)
	for n := 0; ; {
		var word string
		switch word, rest = nextWord(rest); {
		case word == "" && (rest == "" || rest[0] == ';' || rest[0] == 0):
			return controls[words], rest
		case word == "" || n == len(words) && word != "TRANSACTION":
			return notControl, sql
		case word != "TRANSACTION" || n == 0:
			words[n] = word
			n++
		}
	}
}

// startsWithWrite reports whether the keywords of the first statement in sql mark it as a write. It misses some
// writes, such as WITH ... DELETE.
func startsWithWrite(sql string) bool {
	switch kindOf(sql) {
	case kindChange, kindSchema:
		return true
	case kindTransaction:
		c, _ := controlOf(sql)
		return c == beginWrite
	}
	return false
}

// nextWord skips leading white space and comments. It returns the run of letters that follows, in upper case,
// and the remaining text.
func nextWord(sql string) (word, rest string) {
	sql = skipSpace(sql)
	n := 0
	for n < len(sql) && sql[n]|0x20 >= 'a' && sql[n]|0x20 <= 'z' {
		n++
	}
	return strings.ToUpper(sql[:n]), sql[n:]
}

// skipSeparators removes leading white space, comments and semicolons.
func skipSeparators(sql string) string {
	for sql = skipSpace(sql); strings.HasPrefix(sql, ";"); {
		sql = skipSpace(sql[1:])
	}
	return sql
}

// skipSpace removes leading white space and comments. As in SQLite, a byte order mark is white space and the
// end of the text closes a comment.
func skipSpace(sql string) string {
	for sql != "" {
		switch c := sql[0]; {
		case c == ' ' || c >= '\t' && c <= '\r':
			sql = sql[1:]
		case strings.HasPrefix(sql, "--"):
			_, sql, _ = strings.Cut(sql, "\n")
		case strings.HasPrefix(sql, "/*"):
			_, sql, _ = strings.Cut(sql[2:], "*/")
		case strings.HasPrefix(sql, "\ufeff"):
			sql = sql[len("\ufeff"):]
		default:
			return sql
		}
	}
	return sql
}
