package capture

// This file protects the WAL's frames for the checks that run without a Capture.

import (
	"context"
	"errors"

	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// beginRead starts a read transaction on a new SQLite connection, which end closes.
func beginRead(ctx context.Context, db *sqlitedb.DB) (end func() error, err error) {
	conn, err := db.Conn(ctx)
	if err != nil {
		return nil, err
	}
	if err := conn.BeginRead(); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn.Close, nil
}

// beginReadUnlessFenced omits the transaction if the database is fenced, because no application can then overwrite a
// frame. Opening a connection parses the schema, which costs more than checking a small database. A file that another
// program has modified still gets the connection, so that SQLite can reject it.
func beginReadUnlessFenced(ctx context.Context, db *sqlitedb.DB) (end func() error, err error) {
	mark, markErr := sqlitefile.CurrentMark(db.Files())
	touched, touchErr := db.StillTouched()
	if markErr != nil || touchErr != nil || mark != sqlitefile.MarkFenced || touched {
		return beginRead(ctx, db)
	}
	return func() error { return nil }, ctx.Err()
}
