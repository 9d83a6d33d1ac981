package sqldriver

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mattn/go-sqlite3"
)

// connector lets a test use a driver without calling sql.Register.
type connector struct {
	d    driver.Driver
	name string
}

func (c connector) Connect(context.Context) (driver.Conn, error) { return c.d.Open(c.name) }
func (c connector) Driver() driver.Driver                        { return c.d }

// The driver waits for durability once after each kind of commit: Exec, a prepared statement, Commit and INSERT
// … RETURNING. It reports a failed wait as Unconfirmed. Reads and rollbacks do not wait.
func TestWaits(t *testing.T) {
	var (
		waits atomic.Int64
		fail  error
	)
	d := Wrap(&sqlite3.SQLiteDriver{}, func(context.Context) error { waits.Add(1); return fail })
	db := sql.OpenDB(connector{d, filepath.Join(t.TempDir(), "app.db")})
	defer db.Close()
	db.SetMaxOpenConns(1)
	exec := func(query string) func() error { return func() error { _, err := db.Exec(query, 1); return err } }
	inTx := func(end func(*sql.Tx) error) func() error {
		return func() error {
			tx, err := db.Begin()
			if err != nil {
				return err
			}
			if _, err := tx.Exec("INSERT INTO t VALUES(2)"); err != nil {
				return err
			}
			return end(tx)
		}
	}
	row := func(query string) func() error {
		return func() error { return db.QueryRow(query, 3).Scan(new(int)) }
	}
	if _, err := db.Exec("CREATE TABLE t(x)"); err != nil || waits.Load() != 1 {
		t.Fatalf("create: %v, %d waits", err, waits.Load())
	}
	for _, tt := range []struct {
		name string
		do   func() error
		want int64
	}{
		{"execute", exec("INSERT INTO t VALUES(?)"), 1},
		{"prepared", func() error {
			s, err := db.Prepare("INSERT INTO t VALUES(?)")
			if err != nil {
				return err
			}
			defer s.Close()
			_, err = s.Exec(1)
			return err
		}, 1},
		{"commit", inTx((*sql.Tx).Commit), 1},
		{"rollback", inTx((*sql.Tx).Rollback), 0},
		{"returning", row("INSERT INTO t VALUES(?) RETURNING x"), 1},
		// A retry that changes nothing depends on its first attempt, which may be unconfirmed.
		{"repeated insert", exec("INSERT INTO t(rowid) VALUES(?) ON CONFLICT DO NOTHING"), 1},
		{"repeated delete", exec("DELETE FROM t WHERE x = -?"), 1},
		{"repeated insert in a transaction", func() error {
			tx, err := db.Begin()
			if err != nil {
				return err
			}
			_, err = tx.Exec("INSERT OR IGNORE INTO t(rowid) VALUES(1)")
			return errors.Join(err, tx.Commit())
		}, 1},
		{"repeated insert that returns no row", func() error {
			if err := row("INSERT INTO t(rowid) VALUES(?) ON CONFLICT DO NOTHING RETURNING x")(); !errors.Is(err, sql.ErrNoRows) {
				return err
			}
			return nil
		}, 1},
		{"read", row("SELECT x FROM t WHERE x <> ?"), 0},
	} {
		waits.Store(0)
		if err := tt.do(); err != nil || waits.Load() != tt.want {
			t.Errorf("%s: %v, %d waits, want %d", tt.name, err, waits.Load(), tt.want)
		}
		fail = errors.New("no majority")
		err := tt.do()
		if unconfirmed := new(Unconfirmed); errors.As(err, &unconfirmed) != (tt.want > 0) || errors.Is(err, fail) != (tt.want > 0) {
			t.Errorf("%s, not confirmed: %v", tt.name, err)
		}
		fail = nil
	}
	var count int
	if err := db.QueryRow("SELECT count(*) FROM t").Scan(&count); err != nil || count != 8 {
		t.Errorf("%d rows, %v: what was not confirmed is committed too", count, err)
	}
}

// TestOldConnections checks that after one connection gets a read-only error, the pool discards all
// existing connections.
func TestOldConnections(t *testing.T) {
	db := sql.OpenDB(connector{Wrap(&sqlite3.SQLiteDriver{}, nil), filepath.Join(t.TempDir(), "app.db")})
	defer db.Close()
	db.SetMaxIdleConns(3)
	if _, err := db.Exec("CREATE TABLE t(x)"); err != nil {
		t.Fatal(err)
	}
	var held []*sql.Conn
	for range 3 {
		c, err := db.Conn(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		// Simulate a connection to a replica. With query_only set, writes fail with the same read-only error.
		if _, err := c.ExecContext(t.Context(), "PRAGMA query_only = 1"); err != nil {
			t.Fatal(err)
		}
		held = append(held, c)
	}
	for _, c := range held {
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
	}
	insert := func() error {
		tx, err := db.Begin()
		if err != nil {
			return err
		}
		if _, err := tx.Exec("INSERT INTO t VALUES(1)"); err != nil {
			return errors.Join(err, tx.Rollback())
		}
		return tx.Commit()
	}
	if err := insert(); err == nil || !strings.Contains(err.Error(), "readonly database") {
		t.Errorf("a connection that is held: %v", err)
	}
	for range 3 {
		if err := insert(); err != nil {
			t.Errorf("the next one: %v", err)
		}
	}
}

// lazyDriver simulates a driver that runs a query only when its rows are read, and reports errors then.
type lazyDriver struct{ sqlite3.SQLiteDriver }

func (d *lazyDriver) Open(name string) (driver.Conn, error) {
	c, err := d.SQLiteDriver.Open(name)
	if err != nil {
		return nil, err
	}
	return lazyConn{c.(*sqlite3.SQLiteConn)}, nil
}

type lazyConn struct{ *sqlite3.SQLiteConn }

func (c lazyConn) QueryContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	r, err := c.SQLiteConn.QueryContext(ctx, query, args)
	if err != nil {
		return failedRows{err}, nil
	}
	return r, nil
}

type failedRows struct{ err error }

func (failedRows) Columns() []string           { return []string{"x"} }
func (failedRows) Close() error                { return nil }
func (r failedRows) Next([]driver.Value) error { return r.err }

// Some SQLite drivers run INSERT … RETURNING only when the caller reads the result, so a read-only error
// appears late. The wrapper must still discard the connection, and retry outside a transaction. It must not wait for
// replication after the rejected attempt, because nothing was committed.
func TestReadOnlyErrorFromRows(t *testing.T) {
	const query = "INSERT INTO t VALUES(1) RETURNING x"
	for _, inTx := range []bool{false, true} {
		waits := 0
		d := Wrap(&lazyDriver{}, func(context.Context) error { waits++; return nil })
		db := sql.OpenDB(connector{d, filepath.Join(t.TempDir(), "app.db")})
		defer db.Close()
		if _, err := db.Exec("CREATE TABLE t(x INTEGER); PRAGMA query_only = 1"); err != nil {
			t.Fatal(err)
		}
		insert := func() error {
			if !inTx {
				return db.QueryRow(query).Scan(new(int))
			}
			tx, err := db.Begin()
			if err != nil {
				return err
			}
			return errors.Join(tx.QueryRow(query).Scan(new(int)), tx.Rollback())
		}
		waits = 0
		err := insert()
		rejected, retried := isReadOnlyError(err) && waits == 0, err == nil && waits == 1
		if rejected != inTx || retried == inTx {
			t.Errorf("in a transaction %t: %v, %d waits", inTx, err, waits)
		}
		if err := insert(); err != nil {
			t.Errorf("in a transaction %t, second attempt: %v", inTx, err)
		}
	}
}

// Column types are available for the rows of INSERT … RETURNING, although the driver wraps those rows.
func TestColumnTypes(t *testing.T) {
	db := sql.OpenDB(connector{Wrap(&sqlite3.SQLiteDriver{}, nil), filepath.Join(t.TempDir(), "app.db")})
	defer db.Close()
	if _, err := db.Exec("CREATE TABLE t(x INTEGER)"); err != nil {
		t.Fatal(err)
	}
	rows, err := db.Query("INSERT INTO t VALUES(1) RETURNING x")
	if err != nil {
		t.Fatal(err)
	}
	defer rows.Close()
	if types, err := rows.ColumnTypes(); err != nil || types[0].DatabaseTypeName() != "INTEGER" {
		t.Errorf("%+v, %v", types[0], err)
	}
}
