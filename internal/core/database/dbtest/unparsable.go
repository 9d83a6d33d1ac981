package dbtest

const (
	// Lenient makes SQLite skip the table of [AddUnknownSyntax], and so act like a fork that knows the syntax.
	Lenient = "PRAGMA writable_schema=ON; "
	// AddUnknownSyntax creates a table with an option that only libSQL parses.
	AddUnknownSyntax = Lenient + "BEGIN; CREATE TABLE fork(a); " +
		"UPDATE sqlite_schema SET sql = sql || ' RANDOM ROWID' WHERE name = 'fork'; COMMIT;"
	// RemoveUnknownSyntax removes that option, without changing the schema's version.
	RemoveUnknownSyntax = Lenient + "UPDATE sqlite_schema SET sql = replace(sql, ' RANDOM ROWID', '');"
)
