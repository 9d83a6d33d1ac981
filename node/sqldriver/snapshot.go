package sqldriver

import "context"

// releaseSnapshot follows the rejected first operation of a [database/sql.Tx], which had the effects e. Some libraries
// abandon a transaction after an error. On a follower, its BEGIN IMMEDIATE holds a snapshot, which would let the WAL grow
// without limit. releaseSnapshot therefore replaces the transaction with a deferred one, which holds no lock.
//
// The caller cannot tell the two apart if the transaction has no savepoint, and has neither returned rows nor written.
func (c *conn) releaseSnapshot(ctx context.Context, e effects) {
	if e.begins || e.commits {
		return
	}
	// If only an attached database has rejected the write, the transaction may hold the main database's write lock.
	if marked, _ := markedReadOnly(ctx, c.Conn); !marked {
		return
	}
	if e.script && c.hasOtherDatabase(ctx) { // an earlier statement may have written there
		return
	}
	if _, err := inspect(ctx, c.Conn, "ROLLBACK"); err == nil {
		_, _ = inspect(ctx, c.Conn, "BEGIN") // without it, the caller's commit fails
	}
}

// hasOtherDatabase reports whether the connection may have a database besides the main one. SQLite lists the temporary
// database once it is in use.
func (c *conn) hasOtherDatabase(ctx context.Context) bool {
	databases, _ := inspect(ctx, c.Conn, "PRAGMA database_list")
	return len(databases) != 1
}
