package dbtest

import "fmt"

// ShareRootPage returns SQL that commits damage, so that all checksums pass: two new tables use the same page.
func ShareRootPage(table string) string {
	return fmt.Sprintf("PRAGMA writable_schema=ON; BEGIN; CREATE TABLE %[1]s(v); CREATE TABLE %[1]s2(v); "+
		"UPDATE sqlite_schema SET rootpage = rootpage - 1 WHERE name = '%[1]s2'; COMMIT", table)
}

// ShortenIndex is SQL that commits a table with three rows, whose index by_v has only two entries.
const ShortenIndex = "BEGIN; CREATE TABLE indexed_rows(v); CREATE INDEX by_v ON indexed_rows(v) WHERE v < 3; " +
	"INSERT INTO indexed_rows VALUES(1), (2), (3); PRAGMA writable_schema=ON; " +
	"UPDATE sqlite_schema SET sql = 'CREATE INDEX by_v ON indexed_rows(v)' WHERE name = 'by_v'; COMMIT"
