package sqldriver

import (
	"context"
	"database/sql"
	"errors"
	"path/filepath"
	"testing"

	"github.com/mattn/go-sqlite3"
)

// On a node that cannot confirm commits, exactly the transactions that wrote fail.
func TestOnlyWritesNeedConfirmation(t *testing.T) {
	base := &sqlite3.SQLiteDriver{ConnectHook: func(c *sqlite3.SQLiteConn) error {
		return c.RegisterFunc("write", func() (int, error) {
			_, err := c.Exec("INSERT INTO t VALUES(1)", nil)
			return 0, err
		}, false)
	}}
	d := Wrap(base, func(context.Context) error { return errors.New("not the primary") })
	for form, run := range map[string]func(*sql.DB, string) error{
		"alone":  func(db *sql.DB, query string) error { _, err := db.Exec(query); return err },
		"script": func(db *sql.DB, query string) error { _, err := db.Exec("BEGIN;" + query + ";COMMIT"); return err },
		"manual": func(db *sql.DB, query string) (err error) {
			for _, q := range []string{"BEGIN", query, "COMMIT"} {
				_, err = db.Exec(q)
			}
			return err
		},
		"Tx": func(db *sql.DB, query string) error {
			tx, err := db.Begin()
			if err != nil {
				return err
			}
			_, err = tx.Exec(query)
			return errors.Join(err, tx.Commit())
		},
	} {
		db := sql.OpenDB(connector{d, filepath.Join(t.TempDir(), "app.db")})
		defer db.Close()
		db.SetMaxOpenConns(1)
		for _, tt := range []struct {
			query  string
			writes bool
		}{
			{"CREATE TABLE IF NOT EXISTS t(x)", true},
			{"CREATE TABLE IF NOT EXISTS t(x); DROP TABLE IF EXISTS u", false},
			{"INSERT INTO t VALUES(1)", true},
			{"PRAGMA foreign_keys = ON; PRAGMA page_size = 4096", false},
			{"PRAGMA user_version = 3", true},
			{"SELECT count(*) FROM t", false},
			{"SELECT write()", true},
			{"CREATE TEMP VIEW v AS SELECT 1", false},
			{"SELECT 1; DROP TABLE IF EXISTS t", true},
			{"ATTACH ':memory:' AS other", false},
			{"CREATE TABLE other.t(x)", true},
		} {
			err := run(db, tt.query)
			if _, unconfirmed := errors.AsType[*Unconfirmed](err); unconfirmed != tt.writes || err != nil && !unconfirmed {
				t.Errorf("%s, %s: %v", form, tt.query, err)
			}
		}
	}
}

func TestVacuumIntoNeedsNoConfirmation(t *testing.T) {
	d := Wrap(&sqlite3.SQLiteDriver{}, func(context.Context) error { return errors.New("not the primary") })
	db := sql.OpenDB(connector{d, filepath.Join(t.TempDir(), "app.db?_sync=0")})
	defer db.Close()
	for query, writes := range map[string]bool{
		"VACUUM INTO ?":             false,
		`vacuum "main" /**/ into ?`: false,
		"VACUUM":                    true,
		"VACUUM main":               true,
		"VACUUM INTO ?; VACUUM":     true,
	} {
		_, err := db.Exec(query, filepath.Join(t.TempDir(), "copy.db"))
		if _, unconfirmed := errors.AsType[*Unconfirmed](err); unconfirmed != writes || err != nil && !unconfirmed {
			t.Errorf("%s: %v", query, err)
		}
	}
}
