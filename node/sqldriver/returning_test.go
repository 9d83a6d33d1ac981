package sqldriver

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"path/filepath"
	"testing"

	"github.com/mattn/go-sqlite3"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// A caller that has a row may never see a later error, so only a confirmed commit returns rows.
func TestReturningYieldsOnlyConfirmedRows(t *testing.T) {
	var fail error
	d := Wrap(&sqlite3.SQLiteDriver{}, func(context.Context) error { return fail })
	db := sql.OpenDB(connector{d, filepath.Join(t.TempDir(), "app.db")})
	defer db.Close()
	_, err := db.Exec("CREATE TABLE t(x BLOB)")
	testenv.Must(t, err)
	insert := func() (all string, err error) {
		rows, err := db.Query("INSERT INTO t VALUES(x'61'), (x''), ('b') RETURNING x")
		if err != nil {
			return "", err
		}
		defer rows.Close()
		for rows.Next() {
			if types, err := rows.ColumnTypes(); err != nil || types[0].DatabaseTypeName() != "BLOB" {
				t.Errorf("column types = %v, %v", types, err)
			}
			var x string
			testenv.Must(t, rows.Scan(&x))
			all += x + ";"
		}
		return all, rows.Err()
	}
	if got, err := insert(); got != "a;;b;" || err != nil {
		t.Errorf("confirmed: rows %q, error %v", got, err)
	}
	fail = errors.New("no majority")
	if got, err := insert(); got != "" || !errors.Is(err, fail) {
		t.Errorf("unconfirmed: rows %q, error %v", got, err)
	}
}

func TestSelectIsNotBuffered(t *testing.T) {
	d := Wrap(&sqlite3.SQLiteDriver{}, func(context.Context) error { return nil })
	db := sql.OpenDB(connector{d, filepath.Join(t.TempDir(), "app.db")})
	defer db.Close()
	const failsAtSecondRow = "WITH v(x) AS (VALUES('1'), ('malformed')) SELECT json(x) FROM v"
	if err := db.QueryRow(failsAtSecondRow).Scan(new(string)); err != nil {
		t.Errorf("the wrapper has read beyond the first row: %v", err)
	}
}

// Many callers check only the query's own error, as those of sqlx's NamedQuery do.
func TestQueryWaitsForItsCommit(t *testing.T) {
	for name, base := range map[string]driver.Driver{"eager": &sqlite3.SQLiteDriver{}, "lazy": &lazyDriver{}} {
		path := filepath.Join(t.TempDir(), "app.db?_sync=0")
		other, err := sql.Open("sqlite3", path)
		testenv.Must(t, err)
		defer other.Close()
		testenv.Must(t, execute(other, "CREATE TABLE t(x)"))
		committed := 0
		db := sql.OpenDB(connector{Wrap(base, func(context.Context) error {
			return errors.Join(errors.New("no majority"), other.QueryRow("SELECT count(*) FROM t").Scan(&committed))
		}), path})
		defer db.Close()
		prepared, err := db.Prepare(insertRow + " RETURNING x")
		testenv.Must(t, err)
		for i, err := range []error{
			db.QueryRow(insertRow).Err(),
			db.QueryRow(insertRow + " RETURNING x").Err(),
			prepared.QueryRow().Err(),
		} {
			if _, unconfirmed := errors.AsType[*Unconfirmed](err); !unconfirmed {
				t.Errorf("%s driver: query %d returned %v, want Unconfirmed", name, i, err)
			}
		}
		if committed != 3 {
			t.Errorf("%s driver: %d rows were committed before the last wait, want 3", name, committed)
		}
	}
}
