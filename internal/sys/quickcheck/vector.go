package quickcheck

import (
	"context"
	"database/sql/driver"
	"fmt"
	"io"
	"slices"

	"github.com/mattn/go-sqlite3"

	"github.com/lsnode/lsnode/internal/sys/lazyregexp"
	"github.com/lsnode/lsnode/internal/sys/quickcheck/finding"
)

// vectorFunction matches the call, possibly with a quoted name, that makes an index a vector index in libSQL.
var vectorFunction = lazyregexp.New(`(?i)\blibsql_vector_idx[^\w\s]?\s*\(`)

// withoutVectorIndexes returns the given findings about the sizes of indexes, or nil if they all concern libSQL's vector
// indexes. libSQL stores such an index in a shadow table, and leaves its own b-tree empty.
func withoutVectorIndexes(ctx context.Context, conn *sqlite3.SQLiteConn, found Findings) error {
	rows, err := conn.QueryContext(ctx, "SELECT name, sql FROM main.sqlite_schema WHERE type = 'index' AND sql IS NOT NULL", nil)
	if err != nil {
		return err
	}
	defer rows.Close() // Close would only repeat the error that Next returned
	row := make([]driver.Value, 2)
	for {
		switch err := rows.Next(row); {
		case err == io.EOF && len(found) > 0:
			return found
		case err == io.EOF:
			return nil
		case err != nil:
			return err
		}
		if vectorFunction.MatchString(fmt.Sprintf("%s", row[1])) {
			wrongSize := finding.IndexCount(fmt.Sprintf("%s", row[0]))
			found = slices.DeleteFunc(found, func(text string) bool { return text == wrongSize })
		}
	}
}
