package sqlitedb

import (
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/mattn/go-sqlite3"
)

// ErrMalformed is wrapped by the error of [DB.QuickCheck] if the database's structure is damaged.
var ErrMalformed = errors.New("the database file is malformed")

// QuickCheck runs PRAGMA quick_check, which reads the whole database without blocking writers. It reports only
// structural damage: violated constraints are the application's concern, and a schema that needs the application's
// functions or modules cannot be checked. An unparsable schema counts as damage.
func (db *DB) QuickCheck(ctx context.Context) (err error) {
	c, err := db.Conn(ctx)
	if Refused(err) == Malformed {
		return fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	if c.schemaErr != nil {
		return fmt.Errorf("%w: %w (if the application's SQLite can read the file, it is enough to recreate that object "+
			"without this syntax)", ErrMalformed, c.schemaErr)
	}
	finding, err := c.firstFinding(ctx)
	switch code := sqliteCode(err); {
	case code == sqlite3.ErrCorrupt, code == sqlite3.ErrNotADB:
		return fmt.Errorf("%w: %w", ErrMalformed, err)
	case err != nil && code != sqlite3.ErrError:
		return fmt.Errorf("check the structure of %s: %w", db.path, err)
	}
	if damage, ok := strings.CutPrefix(finding, "*** in database main ***"); ok {
		return fmt.Errorf("%w: %s", ErrMalformed, strings.Join(strings.Fields(damage), " "))
	}
	return nil
}

// firstFinding returns the first row of PRAGMA quick_check. SQLite reports structural damage before anything else.
func (c *Conn) firstFinding(ctx context.Context) (string, error) {
	if c.c == nil {
		return "", errNoConnect
	}
	rows, err := c.c.QueryContext(ctx, "PRAGMA quick_check(1)", nil)
	if err != nil {
		return "", err
	}
	defer rows.Close() // Close would only repeat the error that Next returned
	row := make([]driver.Value, 1)
	if err := rows.Next(row); err != nil && err != io.EOF {
		return "", err
	}
	return fmt.Sprintf("%s", row[0]), nil
}
