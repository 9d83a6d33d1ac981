package sqlitedb

import (
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"net/url"
	"time"

	"github.com/mattn/go-sqlite3"
	"golang.org/x/sys/unix"
)

// Conn is a SQLite connection. It never checkpoints automatically and never deletes the WAL. It is not safe
// for concurrent use.
type Conn struct {
	db      *DB                 // nil for a temporary connection that no DB tracks, such as the one that Open uses
	c       *sqlite3.SQLiteConn // nil if the Conn was created after DB.StandStill, which forbids new SQLite connections
	reading bool                // a transaction started by BeginRead is open
	walOpen bool                // SQLite has opened the WAL, which it does on the first read
	// schemaErr is set if the connection skips statements of the schema; see [DB.SchemaError].
	schemaErr error
}

// The StandStill method lets [DB.Snapshot] work after the database's files were renamed or unlinked. It stops
// the DB from opening new SQLite connections, which would open the files by name. Snapshots then read through
// the descriptors that the DB already holds.
//
// To keep those files from changing, the caller must hold the write lock until it closes the DB.
func (db *DB) StandStill() { db.noConnect.Store(true) }

// errNoConnect is returned for statements on a Conn created after [DB.StandStill].
var errNoConnect = errors.New("the database is closing and allows only page reads")

// dial opens a connection to an existing file, with additional URI parameters.
func dial(path string, busy time.Duration, parameters ...string) (*Conn, error) {
	// Use an escaped URI, so that the path may contain any character. go-sqlite3 parses everything after the
	// first question mark as parameters.
	dsn := (&url.URL{Scheme: "file", OmitHost: true, Path: path}).String()
	dsn += fmt.Sprintf("?mode=rw&_mutex=no&_busy_timeout=%d", busy.Milliseconds())
	for _, parameter := range parameters {
		dsn += "&" + parameter
	}
	dc, err := (&sqlite3.SQLiteDriver{}).Open(dsn)
	if err != nil {
		return nil, err
	}
	c := &Conn{c: dc.(*sqlite3.SQLiteConn)}
	if err := c.Exec("PRAGMA wal_autocheckpoint=0; PRAGMA cache_size=16"); err != nil {
		return nil, errors.Join(err, c.c.Close())
	}
	if err := c.c.SetFileControlInt("main", sqlite3.SQLITE_FCNTL_PERSIST_WAL, 1); err != nil {
		return nil, errors.Join(fmt.Errorf("make the WAL persistent: %w", err), c.c.Close())
	}
	return c, nil
}

// Conn opens a new connection, which is closed by [Conn.Close] or [DB.Close]. It returns a [*Refusal] if
// the file has become too damaged to open.
func (db *DB) Conn(ctx context.Context) (*Conn, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	db.mu.Lock()
	defer db.mu.Unlock()
	if db.mu.closed {
		return nil, fmt.Errorf("connect to %s: %w", db.path, ErrClosed)
	}
	c := new(Conn)
	if !db.noConnect.Load() {
		if moved, err := db.Replaced(); moved {
			return nil, errors.Join(fmt.Errorf("connect to %s: %w", db.path, ErrMoved), err)
		}
		if db.Emptied() { // opening a file that was truncated to nothing would make SQLite delete the WAL and lose its commits
			return nil, db.refuse(Malformed, ErrEmptied)
		}
		err := db.checkIndexWritable()
		if err != nil {
			return nil, fmt.Errorf("connect to %s: %w", db.path, err)
		}
		if c, err = db.dialAnySchema(); err != nil {
			if sqliteCode(err) == sqlite3.ErrCorrupt || sqliteCode(err) == sqlite3.ErrNotADB {
				return nil, db.refuse(Malformed, err)
			}
			return nil, fmt.Errorf("connect to %s: %w", db.path, err)
		}
	}
	c.db = db
	db.mu.conns[c] = struct{}{}
	return c, nil
}

// Close ends the connection and its transaction. A second Close does nothing.
func (c *Conn) Close() error {
	defer connClosed()
	if c.db == nil {
		return c.closeSQLite()
	}
	c.db.mu.Lock()
	defer c.db.mu.Unlock()
	if _, ok := c.db.mu.conns[c]; !ok {
		return nil
	}
	delete(c.db.mu.conns, c)
	return c.closeSQLite()
}

// Exec runs the statements in sql in order and discards any rows.
func (c *Conn) Exec(sql string) error {
	if c.c == nil {
		return errNoConnect
	}
	_, err := c.c.Exec(sql, nil)
	return err
}

// BeginRead starts a read transaction and acquires its read lock immediately, rather than at the first query.
// It can block during a recovery of the wal-index, for at most the busy timeout. It does nothing if c has no
// underlying SQLite connection; see [DB.StandStill].
func (c *Conn) BeginRead() error {
	if c.reading {
		return errors.New("begin read: a read transaction is already open")
	}
	if c.c == nil {
		return nil
	}
	// BEGIN alone takes no read lock, so run a pragma that reads page 1. The pragma needs no schema, so nothing
	// in the user's tables can make it slow or fail.
	if err := c.Exec("BEGIN; PRAGMA user_version"); err != nil {
		_ = c.Exec("ROLLBACK") // BEGIN may have succeeded even though the pragma failed
		return fmt.Errorf("begin read: %w", err)
	}
	c.reading = true
	if !c.walOpen && c.db != nil {
		// SQLite opens the WAL by name during a connection's first read, which has just happened. If the files
		// were replaced since the connection was opened, SQLite may have opened another database's WAL.
		if moved, err := c.db.Replaced(); moved {
			return errors.Join(fmt.Errorf("begin read of %s: %w", c.db.path, ErrMoved), err, c.EndRead())
		}
	}
	c.walOpen = true
	return nil
}

// EndRead ends the transaction that BeginRead began, if there is one.
func (c *Conn) EndRead() error {
	if !c.reading {
		return nil
	}
	c.reading = false
	if err := c.Exec("ROLLBACK"); err != nil {
		return fmt.Errorf("end read: %w", err)
	}
	return nil
}

// closeSQLite ends any read transaction and closes the underlying connection.
func (c *Conn) closeSQLite() error {
	if c.c == nil {
		return nil
	}
	return errors.Join(c.EndRead(), c.c.Close())
}

// Row returns the columns of a query's first row. If there are no rows, the error wraps [io.EOF].
func (c *Conn) Row(sql string) (_ []driver.Value, err error) {
	if c.c == nil {
		return nil, errNoConnect
	}
	rows, err := c.c.Query(sql, nil)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, rows.Close()) }()
	vals := make([]driver.Value, len(rows.Columns()))
	if err := rows.Next(vals); err != nil {
		return nil, err
	}
	return vals, nil
}

// Truncate runs a TRUNCATE checkpoint, which empties the WAL unless another connection needs it. If the
// disk is full, the error wraps [unix.ENOSPC].
func (c *Conn) Truncate() error {
	_, err := c.Row("PRAGMA wal_checkpoint(TRUNCATE)")
	switch {
	case err == nil || isBusy(err):
		return nil
	case sqliteCode(err) == sqlite3.ErrFull:
		err = fmt.Errorf("%w: %w", err, unix.ENOSPC) // let callers detect a full disk with errors.Is
	}
	return fmt.Errorf("checkpoint TRUNCATE: %w", err)
}

// queryText returns the first column of the first row as text.
func (c *Conn) queryText(sql string) (string, error) {
	row, err := c.Row(sql)
	if err != nil {
		return "", err
	}
	if len(row) == 0 {
		return "", io.EOF
	}
	switch v := row[0].(type) {
	case string:
		return v, nil
	case []byte:
		return string(v), nil
	}
	return fmt.Sprint(row[0]), nil
}

func sqliteCode(err error) sqlite3.ErrNo {
	e, _ := errors.AsType[sqlite3.Error](err) // an error that is not from SQLite yields code 0
	return e.Code
}

func isBusy(err error) bool {
	c := sqliteCode(err)
	return c == sqlite3.ErrBusy || c == sqlite3.ErrLocked
}
