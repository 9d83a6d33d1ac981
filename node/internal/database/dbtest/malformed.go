package dbtest

import "fmt"

// ShareRootPage returns SQL that commits damage, so that all checksums pass: two new tables use the same page.
func ShareRootPage(table string) string {
	return fmt.Sprintf("PRAGMA writable_schema=ON; BEGIN; CREATE TABLE %[1]s(v); CREATE TABLE %[1]s2(v); "+
		"UPDATE sqlite_schema SET rootpage = rootpage - 1 WHERE name = '%[1]s2'; COMMIT", table)
}
