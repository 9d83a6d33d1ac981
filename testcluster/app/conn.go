package app

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/mattn/go-sqlite3"
)

// Conn is a single SQLite connection through database/sql. It is not safe for concurrent use.
type Conn struct {
	db   *sql.DB
	conn *sql.Conn
}

// Settings configures a connection.
type Settings struct {
	Create         bool          // create the file if it does not exist
	Busy           time.Duration // busy timeout; zero means no waiting
	Synchronous    string        // PRAGMA synchronous; empty uses the default
	AutoCheckpoint int           // PRAGMA wal_autocheckpoint; zero uses the default
}

// Open opens the database at path with one connection.
func Open(path string, s Settings) (*Conn, error) {
	mode := "rw"
	if s.Create {
		mode = "rwc"
	} else if _, err := os.Stat(path); err != nil {
		return nil, fmt.Errorf("open database: %w", err)
	}
	q := url.Values{"mode": {mode}, "_busy_timeout": {strconv.FormatInt(s.Busy.Milliseconds(), 10)}}
	if s.Synchronous != "" {
		q.Set("_synchronous", s.Synchronous)
	}
	db, err := sql.Open("sqlite3", "file:"+(&url.URL{Path: path}).EscapedPath()+"?"+q.Encode())
	if err != nil {
		return nil, fmt.Errorf("open database %s: %w", path, err)
	}
	conn, err := db.Conn(context.Background())
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open database %s: %w", path, err), db.Close())
	}
	c := &Conn{db, conn}
	if s.AutoCheckpoint != 0 {
		if err := c.Exec(fmt.Sprintf("PRAGMA wal_autocheckpoint=%d", s.AutoCheckpoint)); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	return c, nil
}

// Load loads the lsnode SQLite extension from path.
func (c *Conn) Load(path string) error {
	return c.conn.Raw(func(conn any) error {
		return conn.(*sqlite3.SQLiteConn).LoadExtension(path, "sqlite3_lsnode_init")
	})
}

// Exec runs statements.
func (c *Conn) Exec(query string, args ...any) error {
	_, err := c.conn.ExecContext(context.Background(), query, args...)
	return err
}

// Row runs a query and scans its first row.
func (c *Conn) Row(query string, dest ...any) error {
	return c.conn.QueryRowContext(context.Background(), query).Scan(dest...)
}

// Query runs a query.
func (c *Conn) Query(query string, args ...any) (*sql.Rows, error) {
	return c.conn.QueryContext(context.Background(), query, args...)
}

// Prepare prepares a statement on this connection.
func (c *Conn) Prepare(query string) (*sql.Stmt, error) {
	return c.conn.PrepareContext(context.Background(), query)
}

// Close closes the connection. It does nothing if c is nil.
func (c *Conn) Close() error {
	if c == nil {
		return nil
	}
	return errors.Join(c.conn.Close(), c.db.Close())
}

// IsReadonly reports whether err is SQLite's error for a write to a read-only database.
func IsReadonly(err error) bool { return isCode(err, sqlite3.ErrReadonly) }

// IsCantOpen reports whether err is SQLITE_CANTOPEN, SQLite's error for a database file that it cannot open. A
// connection also gets this error while lsnode locks all clients out of the database.
func IsCantOpen(err error) bool { return isCode(err, sqlite3.ErrCantOpen) }

// IsBusy reports whether err is SQLITE_BUSY or SQLITE_LOCKED, including the extended codes that require
// restarting the transaction.
func IsBusy(err error) bool {
	return isCode(err, sqlite3.ErrBusy) || isCode(err, sqlite3.ErrLocked)
}

// isDisk reports whether err indicates a full disk or an I/O error.
func isDisk(err error) bool { return isCode(err, sqlite3.ErrFull) || isCode(err, sqlite3.ErrIoErr) }

// isMissing reports whether err can mean that the replica does not exist yet: the file is absent, cannot be
// opened, lacks a table or is not a database.
//
// lsnode creates an empty placeholder file before it installs a replica. The placeholder has no tables. A
// connection that was opened on it gets SQLITE_NOTADB once the replica is installed.
func isMissing(err error) bool {
	return errors.Is(err, os.ErrNotExist) || isCode(err, sqlite3.ErrCantOpen) || isCode(err, sqlite3.ErrNotADB) ||
		isCode(err, sqlite3.ErrError) && strings.Contains(err.Error(), "no such table")
}

func isCode(err error, code sqlite3.ErrNo) bool {
	var e sqlite3.Error
	return errors.As(err, &e) && e.Code == code
}
