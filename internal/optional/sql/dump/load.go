package dump

import (
	"strings"

	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// SchemaInsert recognizes the statement with which a dump, from this package or from sqlite3, adds a virtual
// table to the schema. It returns the statement's VALUES clause, whose columns are type, name, tbl_name, rootpage
// and sql.
func SchemaInsert(sql string) (values string, ok bool) {
	if sql, ok = cutTokens(sql, "INSERT INTO"); !ok {
		return "", false
	}
	table, sql := sqltext.Next(sql)
	if !table.Is("SQLITE_MASTER") && !table.Is("SQLITE_SCHEMA") {
		return "", false
	}
	values, ok = cutTokens(sql, "( TYPE , NAME , TBL_NAME , ROOTPAGE , SQL )")
	first, _ := sqltext.Next(values)
	return values, ok && first.Is("VALUES")
}

// CreatesSequenceTable recognizes the statement with which a dump from sqlite3 ensures that the table of
// AUTOINCREMENT counters exists.
func CreatesSequenceTable(sql string) bool {
	_, ok := cutTokens(sql, "CREATE TABLE IF NOT EXISTS SQLITE_SEQUENCE")
	return ok
}

// InsertsSamples recognizes the statements with which a dump restores the query planner's samples. Only an SQLite
// that is built with STAT4, or the older STAT3, creates and uses their tables.
func InsertsSamples(sql string) bool {
	rest, ok := cutTokens(sql, "INSERT INTO")
	table, _ := sqltext.Next(rest)
	return ok && (table.Value() == "sqlite_stat4" || table.Value() == "sqlite_stat3")
}

// DefinesVirtualTable reports whether sql has the form in which SQLite stores the definition of the named virtual
// table.
func DefinesVirtualTable(sql, name string) bool {
	rest, ok := cutTokens(sql, "CREATE VIRTUAL TABLE")
	table, rest := sqltext.Next(rest)
	using, _ := sqltext.Next(rest)
	return ok && table.Value() == name && using.Is("USING")
}

// cutTokens removes the given upper-case tokens, which are separated by spaces, from the start of sql.
func cutTokens(sql, tokens string) (rest string, ok bool) {
	for want := range strings.SplitSeq(tokens, " ") {
		var t sqltext.Token
		if t, sql = sqltext.Next(sql); !t.Is(want) {
			return "", false
		}
	}
	return sql, true
}
