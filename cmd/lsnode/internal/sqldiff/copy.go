package sqldiff

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"

	"github.com/mattn/go-sqlite3" // also registers the database/sql driver "sqlite3"

	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// copyDatabase copies a snapshot of a database page by page. The copy is writable even if lsnode has fenced the
// source, that is, marked it read-only.
func copyDatabase(ctx context.Context, from, to string) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("copy %s: %w", from, err)
		}
	}()
	s, err := openSide(ctx, from, false)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.close()) }()
	db, err := sql.Open("sqlite3", URI(to, "_synchronous=0"))
	if err != nil {
		return err
	}
	conn, err := db.Conn(ctx)
	if err != nil {
		return errors.Join(err, db.Close())
	}
	err = conn.Raw(func(into any) error {
		return s.conn.Raw(func(of any) error { return backup(ctx, into.(*sqlite3.SQLiteConn), of.(*sqlite3.SQLiteConn)) })
	})
	if err := errors.Join(err, conn.Close(), db.Close()); err != nil {
		return err
	}
	return asPlainFile(to)
}

// backup copies all pages. The source must be in a read transaction, so that the copy is consistent.
func backup(ctx context.Context, into, of *sqlite3.SQLiteConn) error {
	b, err := into.Backup("main", of, "main")
	if err != nil {
		return err
	}
	for done := false; !done && err == nil; {
		if done, err = b.Step(4096); err == nil {
			err = ctx.Err()
		}
	}
	return errors.Join(err, b.Finish())
}

// asPlainFile makes a database file writable by setting the header's write and read versions to 1 (rollback
// journal). That overwrites the mark with which lsnode makes a file read-only. The file must not be open
// elsewhere.
func asPlainFile(path string) (err error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if info, err := f.Stat(); err != nil || info.Size() < sqlitefile.DBHeaderSize {
		return err
	}
	_, err = f.WriteAt([]byte{1, 1}, 18)
	return err
}
