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
	if e.script && !c.cannotHaveWritten(ctx) {
		return
	}
	if _, err := inspect(ctx, c.Conn, "ROLLBACK"); err == nil {
		_, _ = inspect(ctx, c.Conn, "BEGIN") // without it, the caller's commit fails
	}
}

// cannotHaveWritten reports whether the connection's only database is read-only. SQLite lists the temporary database once
// it is in use.
func (c *conn) cannotHaveWritten(ctx context.Context) bool {
	databases, _ := inspect(ctx, c.Conn, "PRAGMA database_list")
	marked, _ := markedReadOnly(ctx, c.Conn)
	return len(databases) == 1 && marked
}
