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

// Conn is one SQLite connection. It is used by one goroutine at a time. It never
// checkpoints unless told to, and never deletes the WAL.
type Conn struct {
	db      *DB                 // nil while the DB is being opened
	c       *sqlite3.SQLiteConn // nil: see StandStill
	reading bool                // BeginRead's transaction lasts
	begun   bool                // SQLite has the WAL open, which it does at the first read
}

// StandStill says that the caller has the write lock until the DB is closed. From then on no
// connection is made for reads, which need none: SQLite opens files by their names, and this one
// may have lost its own.
func (db *DB) StandStill() { db.still.Store(true) }

// errStill is what statements get after [DB.StandStill].
var errStill = errors.New("nothing but reads of pages is possible any more: the database is about to be closed")

// dial opens a connection to an existing file.
func dial(path string, busy time.Duration) (*Conn, error) {
	// SQLite's URI, so that any character may be in the path; go-sqlite3 reads its
	// own parameters after the first question mark.
	dsn := (&url.URL{Scheme: "file", OmitHost: true, Path: path}).String()
	dsn += fmt.Sprintf("?mode=rw&_mutex=no&_busy_timeout=%d", busy.Milliseconds())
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

// Conn opens another connection. It is closed with [Conn.Close], or by
// [DB.Close]. A [*Refusal] says that the file has become one that nobody can open.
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
	if !db.still.Load() {
		if moved, err := db.Replaced(); moved {
			return nil, errors.Join(fmt.Errorf("connect to %s: %w", db.path, ErrMoved), err)
		}
		if db.Emptied() { // SQLite would delete the WAL, with commits that exist nowhere else
			return nil, db.refuse(Malformed, ErrEmptied)
		}
		var err error
		if c, err = dial(db.real, db.busy); err != nil {
			if code(err) == sqlite3.ErrCorrupt || code(err) == sqlite3.ErrNotADB {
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
		return c.end()
	}
	c.db.mu.Lock()
	defer c.db.mu.Unlock()
	if _, ok := c.db.mu.conns[c]; !ok {
		return nil
	}
	delete(c.db.mu.conns, c)
	return c.end()
}

// Exec runs statements that give no rows that matter. Each is finished before
// the next one begins.
func (c *Conn) Exec(sql string) error {
	if c.c == nil {
		return errStill
	}
	_, err := c.c.Exec(sql, nil)
	return err
}

// BeginRead begins a read transaction and really takes its lock: on a mark, or
// on lock 0 if every frame has been copied. It waits for at most the busy
// timeout, which only a recovery of the wal-index makes it do.
func (c *Conn) BeginRead() error {
	if c.reading {
		return errors.New("begin read: one has begun already")
	}
	if c.c == nil {
		return nil
	}
	// This pragma reads page 1 and needs no schema, so that nothing in the user's
	// tables can make it slow or fail.
	if err := c.Exec("BEGIN; PRAGMA user_version"); err != nil {
		_ = c.Exec("ROLLBACK") // if it got so far
		return fmt.Errorf("begin read: %w", err)
	}
	c.reading = true
	if !c.begun && c.db != nil {
		if moved, err := c.db.Replaced(); moved { // since Conn: it may have made a WAL beside another file
			return errors.Join(fmt.Errorf("begin read of %s: %w", c.db.path, ErrMoved), err, c.EndRead())
		}
	}
	c.begun = true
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

// end closes the connection.
func (c *Conn) end() error {
	if c.c == nil {
		return nil
	}
	return errors.Join(c.EndRead(), c.c.Close())
}

// Row returns the columns of the first row of a query. Errors: [io.EOF] if
// there is none.
func (c *Conn) Row(sql string) (_ []driver.Value, err error) {
	if c.c == nil {
		return nil, errStill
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

// Truncate runs SQLite's TRUNCATE checkpoint: it empties the WAL, if no one else needs
// it. An error for want of room wraps [unix.ENOSPC].
func (c *Conn) Truncate() error {
	_, err := c.Row("PRAGMA wal_checkpoint(TRUNCATE)")
	switch {
	case err == nil || isBusy(err):
		return nil
	case code(err) == sqlite3.ErrFull:
		err = fmt.Errorf("%w: %w", err, unix.ENOSPC) // in the words of everything else that fills a disk
	}
	return fmt.Errorf("checkpoint TRUNCATE: %w", err)
}

// text returns the first column of the first row as text.
func (c *Conn) text(sql string) (string, error) {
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

func code(err error) sqlite3.ErrNo {
	e, _ := errors.AsType[sqlite3.Error](err) // any other error has code 0
	return e.Code
}

func isBusy(err error) bool {
	c := code(err)
	return c == sqlite3.ErrBusy || c == sqlite3.ErrLocked
}
