package sqldiff

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/optional/sql/sqlscript"
	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// side is one of the compared databases, held open in a read transaction.
type side struct {
	db          *sql.DB
	conn        *sql.Conn
	schema      []object
	foreignKeys []sqlscript.ForeignKey
}

// openSide opens a database read-only. If immutable is set, the file must not change, and SQLite neither
// locks it nor creates files next to it.
func openSide(ctx context.Context, path string, immutable bool) (*side, error) {
	query := "mode=ro"
	if immutable {
		query += "&immutable=1"
	}
	db, err := sql.Open("sqlite3", URI(path, query))
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	s := &side{db: db}
	if s.conn, err = db.Conn(ctx); err == nil {
		_, err = s.conn.ExecContext(ctx,
			"PRAGMA trusted_schema=OFF; PRAGMA query_only=ON; BEGIN; SELECT count(*) FROM sqlite_schema")
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open %s: %w", path, err), s.close())
	}
	return s, nil
}

// URI returns the SQLite URI for a path. It omits the "//" authority prefix so that relative paths
// stay relative.
func URI(path, query string) string {
	return "file:" + (&url.URL{Path: path}).EscapedPath() + "?" + query
}

func (s *side) close() error {
	var err error
	if s.conn != nil {
		err = s.conn.Close()
	}
	return errors.Join(err, s.db.Close())
}

// scan runs a query. For each row, it stores the values through the given pointers and calls onRow. The "what"
// argument describes the rows in error messages.
func (s *side) scan(ctx context.Context, what string, into []any, onRow func(), query string, args ...any) error {
	rows, err := s.conn.QueryContext(ctx, query, args...)
	if err != nil {
		return unreadable(what, err)
	}
	defer rows.Close()
	for rows.Next() {
		if err := rows.Scan(into...); err != nil {
			return unreadable(what, err)
		}
		onRow()
	}
	return rows.Err()
}

// objects returns the schema objects, tables first, without SQLite's internal objects and shadow tables. Triggers are
// in the order of creation.
func (s *side) objects(ctx context.Context) (all []object, err error) {
	const query = `SELECT type, name, tbl_name, sql FROM sqlite_schema
		WHERE sql IS NOT NULL AND name NOT LIKE 'sqlite\_%' ESCAPE '\'
		ORDER BY type <> 'table', iif(type = 'trigger', rowid, 0), name`
	var o object
	err = s.scan(ctx, "schema", []any{&o.Kind, &o.Name, &o.Table, &o.SQL}, func() { all = append(all, o) }, query)
	return withoutShadows(all), err
}

// table describes a table's columns and keys in one database.
type table struct {
	name     string
	columns  []string // column names, without generated columns
	declared []string // folded names of all columns
	primary  []string // columns of the declared primary key, in key order
	rowid    string   // a name that selects the rowid, or "" if there is none
	alias    bool     // the primary key is an alias for the rowid
}

// table reads the columns and keys of the named table.
func (s *side) table(ctx context.Context, name string) (t table, err error) {
	t.name = name
	at := map[int]string{}
	var column string
	var pk, hidden int
	err = s.scan(ctx, "columns", []any{&column, &pk, &hidden}, func() {
		t.declared = append(t.declared, sqltext.Fold(column))
		if hidden == 0 {
			t.columns = append(t.columns, column)
		}
		if pk > 0 {
			at[pk] = column
		}
	}, "SELECT name, pk, hidden FROM pragma_table_xinfo(?)", name)
	if err != nil {
		return t, err
	}
	for i := 1; i <= len(at); i++ {
		t.primary = append(t.primary, at[i])
	}
	for _, alias := range []string{"rowid", "_rowid_", "oid"} {
		if !slices.Contains(t.declared, alias) && s.prepares(ctx, fmt.Sprintf("SELECT %s FROM %s", alias, sqltext.QuoteName(name))) {
			t.rowid = alias
			break
		}
	}
	if len(t.primary) == 1 && t.rowid != "" {
		// The primary key is a rowid alias if it has no index of its own.
		err = s.conn.QueryRowContext(ctx, "SELECT NOT EXISTS(SELECT 1 FROM pragma_index_list(?) WHERE origin = 'pk')",
			name).Scan(&t.alias)
	}
	return t, err
}

// prepares reports whether query compiles in this database.
func (s *side) prepares(ctx context.Context, query string) bool {
	stmt, err := s.conn.PrepareContext(ctx, query)
	return err == nil && stmt.Close() == nil
}

// hasNull reports whether any row has a NULL in its primary key, in which case the key may not be unique.
func (s *side) hasNull(ctx context.Context, t table) (found bool, err error) {
	var tests []string
	for _, c := range t.primary {
		tests = append(tests, sqltext.QuoteName(c)+" IS NULL")
	}
	query := fmt.Sprintf("SELECT EXISTS(SELECT 1 FROM %s WHERE %s)", sqltext.QuoteName(t.name), strings.Join(tests, " OR "))
	err = s.conn.QueryRowContext(ctx, query).Scan(&found)
	return found, err
}

// selection returns a SELECT of the given columns. The unary plus hides each column's declared type, so
// that the driver does not convert values.
func selection(t table, columns []string) string {
	values := make([]string, len(columns))
	for i, c := range columns {
		values[i] = "+" + sqltext.QuoteName(c)
	}
	return fmt.Sprintf("SELECT %s FROM %s", strings.Join(values, ", "), sqltext.QuoteName(t.name))
}

// scanRow reads the values of a row.
func scanRow(rows *sql.Rows, columns int) ([]any, error) {
	values := make([]any, columns)
	into := make([]any, columns)
	for i := range values {
		into[i] = &values[i]
	}
	return values, rows.Scan(into...)
}
