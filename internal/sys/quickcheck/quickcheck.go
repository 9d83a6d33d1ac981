package quickcheck

import (
	"context"
	"database/sql/driver"
	"fmt"
	"io"
	"strings"

	"github.com/mattn/go-sqlite3"

	"github.com/lsnode/lsnode/internal/sys/quickcheck/finding"
)

// treeHeading starts the row in which SQLite lists the findings of its b-tree walk, one per line.
const treeHeading = "*** in database main ***\n"

// maxFindings limits the list of findings, whose text SQLite holds in memory.
const maxFindings = 10000

// Findings is the damage that a check has found, in SQLite's words. It is never empty.
type Findings []string

// Error returns the first finding, and the number of others.
func (f Findings) Error() string {
	if len(f) == 1 {
		return f[0]
	}
	return fmt.Sprintf("%s (and %d more)", f[0], len(f)-1)
}

// Truncated reports whether SQLite may have stopped at its limit, so that there can be further damage.
func (f Findings) Truncated() bool {
	return len(f) >= maxFindings-1 // the finding about an unused root page counts toward the limit
}

// Run checks the main database of conn in one read transaction, and returns [Findings] if the b-tree walk finds damage.
// It returns SQLite's other errors unchanged. Afterwards, conn is only fit to be closed.
//
// If beforeRead is not nil, it is called before each read of the database file, and may block to slow the check down.
func Run(ctx context.Context, conn *sqlite3.SQLiteConn, beforeRead func(offset int64, length int)) error {
	if err := UseStandInCollations(conn); err != nil {
		return err
	}
	if err := skipVirtualTables(conn); err != nil {
		return err
	}
	if _, err := conn.Exec("PRAGMA ignore_check_constraints=ON", nil); err != nil {
		return err
	}
	unhook, err := hookReads(conn, func(offset int64, length int) bool {
		if beforeRead != nil {
			beforeRead(offset, length)
		}
		return ctx.Err() == nil // SQLite ignores an interrupt while it follows a chain of free or overflow pages
	})
	if err != nil {
		return err
	}
	err = query(ctx, conn)
	// SQLite reports a page that it could not read as damage.
	switch readErr := unhook(); {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case readErr != nil:
		return readErr
	}
	return err
}

// query runs the pragma. After the b-tree walk, SQLite reads every row, and fails if it cannot decode one.
//
// The sizes of indexes count only if there is no other damage, because SQLite cannot count the entries of a damaged tree.
func query(ctx context.Context, conn *sqlite3.SQLiteConn) error {
	rows, err := conn.QueryContext(ctx, fmt.Sprintf("PRAGMA main.quick_check(%d)", maxFindings), nil)
	if err != nil {
		return err
	}
	defer rows.Close() // Close would only repeat the error that Next returned
	row := make([]driver.Value, 1)
	var indexes Findings
	for {
		switch err := rows.Next(row); {
		case err == io.EOF && len(indexes) > 0:
			return withoutVectorIndexes(ctx, conn, indexes)
		case err == io.EOF:
			return nil
		case err != nil:
			return err
		}
		text := fmt.Sprintf("%s", row[0])
		if found := parse(text); len(found) > 0 {
			return found
		}
		if finding.IsIndexCount(text) {
			indexes = append(indexes, text)
		}
	}
}

// parse returns the damage to b-trees that one row of the pragma's result reports. SQLite stops at maxFindings.
// It looks for unused pages last, so those hide no damage to a b-tree.
func parse(row string) (found Findings) {
	lines, ok := strings.CutPrefix(row, treeHeading)
	if !ok {
		return nil
	}
	for line := range strings.SplitSeq(lines, "\n") {
		if !unused(line) {
			found = append(found, line)
		}
	}
	return found
}

// unused reports whether a finding only says that no table uses a page. With auto_vacuum, the header also remembers the
// root page of a table whose definition was deleted from the schema.
func unused(line string) bool {
	var last, inHeader uint32
	if _, err := fmt.Sscanf(line, "max rootpage (%d) disagrees with header (%d)", &last, &inHeader); err == nil {
		return last < inHeader
	}
	return strings.HasSuffix(line, " never used")
}
