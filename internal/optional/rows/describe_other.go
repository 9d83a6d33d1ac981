//go:build !linux || !cgo

package rows

// describeTable returns the table that a CREATE TABLE statement defines. This build has no SQLite library
// to ask, so it parses the statement.
func describeTable(name, sql string, root uint32, _ encoding) (*Table, error) {
	return parseTable(name, sql, root)
}
