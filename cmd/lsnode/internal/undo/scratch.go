package undo

import (
	"context"
	"database/sql"
	"errors"

	"github.com/lsnode/lsnode/cmd/lsnode/internal/sqldiff"
	"github.com/lsnode/lsnode/internal/optional/rows"
	"github.com/lsnode/lsnode/internal/optional/sql/sqlscript"
	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// scratch is a connection to a temporary database. Its first error is sticky: later calls do nothing and return
// zero values, so a sequence of statements needs one check at its end.
type scratch struct {
	ctx      context.Context
	db       *sql.DB
	conn     *sql.Conn
	prepared map[string]*sql.Stmt
	err      error
}

// readOnly has the options for reading the replayed file between two restore points.
const readOnly = "mode=ro&immutable=1"

func openScratch(ctx context.Context, path, options string) *scratch {
	s := &scratch{ctx: ctx, prepared: map[string]*sql.Stmt{}}
	// Package sql serializes the calls on a connection, so SQLite's own mutex would only slow down each column's read.
	if s.db, s.err = sql.Open("sqlite3", sqldiff.URI(path, options+"&_mutex=no")); s.err == nil {
		s.conn, s.err = s.db.Conn(ctx)
	}
	return s
}

// close closes the database, and returns the sticky error.
func (s *scratch) close() error {
	for _, stmt := range s.prepared {
		s.fail(stmt.Close())
	}
	if s.conn != nil {
		s.fail(s.conn.Close())
	}
	if s.db != nil {
		s.fail(s.db.Close())
	}
	return s.err
}

func (s *scratch) fail(err error) {
	if s.err == nil {
		s.err = err
	}
}

// try runs a statement and returns the number of changed rows. Its error does not stick.
func (s *scratch) try(query string, args ...any) (int64, error) {
	if s.err != nil {
		return 0, s.err
	}
	result, err := s.conn.ExecContext(s.ctx, query, args...)
	if err != nil {
		return 0, err
	}
	return result.RowsAffected()
}

// exec runs a statement and returns the number of changed rows.
func (s *scratch) exec(query string, args ...any) int64 {
	n, err := s.try(query, args...)
	s.fail(err)
	return n
}

// repeat is like exec for a short statement that runs once per row. It prepares the statement only once, and passes
// no context, for which the driver would start a goroutine.
func (s *scratch) repeat(query string, args ...any) int64 {
	if s.fail(s.ctx.Err()); s.err != nil {
		return 0
	}
	stmt := s.prepared[query]
	if stmt == nil {
		if stmt, s.err = s.conn.PrepareContext(s.ctx, query); s.err != nil {
			return 0
		}
		s.prepared[query] = stmt
	}
	result, err := stmt.Exec(args...)
	if s.fail(err); err != nil {
		return 0
	}
	n, err := result.RowsAffected()
	s.fail(err)
	return n
}

// each calls do for every row of a query.
func (s *scratch) each(query string, do func(row []any), args ...any) {
	if s.err != nil {
		return
	}
	result, err := s.conn.QueryContext(context.WithoutCancel(s.ctx), query, args...)
	if s.fail(err); err != nil {
		return
	}
	columns, err := result.Columns()
	s.fail(err)
	into := make([]any, len(columns))
	for s.err == nil && result.Next() {
		row := make([]any, len(columns))
		for i := range row {
			into[i] = &row[i]
		}
		if s.fail(errors.Join(result.Scan(into...), s.ctx.Err())); s.err == nil {
			do(row)
		}
	}
	s.fail(result.Err())
	s.fail(result.Close())
}

// number returns the result of a query for one integer.
func (s *scratch) number(query string) (n int64) {
	if s.err == nil {
		s.err = s.conn.QueryRowContext(s.ctx, query).Scan(&n)
	}
	return n
}

// text returns a value as a string, or "" if it is not text.
func text(v any) string {
	s, _ := v.(string)
	return s
}

// driverValue converts a stored value to an argument of a statement.
func driverValue(v rows.Value) any {
	switch v.Kind {
	case rows.Integer:
		return v.Int
	case rows.Real:
		return v.Real
	case rows.Text:
		return string(v.Bytes)
	case rows.Blob:
		return append([]byte{}, v.Bytes...)
	}
	return nil
}

// object is a row of sqlite_schema.
type object = sqlscript.Object

// userObjects selects the application's rows of sqlite_schema.
const userObjects = "FROM main.sqlite_schema WHERE substr(name, 1, 7) <> 'sqlite_'"

// objects returns the schema in the order of creation, which determines the order in which triggers run.
func (s *scratch) objects() (all []object) {
	s.each("SELECT type, name, tbl_name, sql "+userObjects+" ORDER BY rowid", func(row []any) {
		all = append(all, object{Kind: text(row[0]), Name: text(row[1]), Table: text(row[2]), SQL: text(row[3])})
	})
	return all
}

func (s *scratch) foreignKeys() (keys []sqlscript.ForeignKey) {
	if s.err == nil {
		keys, s.err = sqlscript.ReadForeignKeys(s.ctx, s.conn)
	}
	return keys
}

// mentions reports whether a statement contains a name or keyword.
func mentions(sql, name string) bool {
	for t := range sqltext.Tokens(sql) {
		if t.IsName() && sameName(t.Value(), name) {
			return true
		}
	}
	return false
}

func sameName(a, b string) bool { return sqltext.Fold(a) == sqltext.Fold(b) }
