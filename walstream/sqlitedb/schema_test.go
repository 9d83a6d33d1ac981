package sqlitedb_test

import (
	"database/sql"
	"errors"
	"net/url"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

func TestUnparsableSchemaAllowsOnlyPageOperations(t *testing.T) {
	path := newDatabase(t, "create view v as select 1", "pragma writable_schema=on",
		"update sqlite_schema set sql = sql || ' IN A NEW WAY' where name = 'v'")
	db, err := sqlitedb.Open(t.Context(), path, sqlitedb.Options{})
	testenv.Must(t, err)
	defer db.Close()
	if db.SchemaError() == nil {
		t.Error("SchemaError() = nil, want a syntax error")
	}
	conn, err := db.Conn(t.Context())
	testenv.Must(t, err)
	testenv.Must(t, conn.Truncate())
	if rowless, err := conn.Rowless(); err == nil {
		t.Errorf("Rowless() = %t, want an error", rowless)
	}
	if err := db.QuickCheck(t.Context()); !errors.Is(err, sqlitedb.ErrMalformed) {
		t.Errorf("QuickCheck() = %v, want %v", err, sqlitedb.ErrMalformed)
	}
	application, err := sql.Open("sqlite3", (&url.URL{Scheme: "file", Path: path}).String())
	testenv.Must(t, err)
	defer application.Close()
	if _, err := application.Exec("select * from t"); err == nil {
		t.Error("another connection in this process also skips the statement")
	}
}

func TestInconsistentSchemaIsRefused(t *testing.T) {
	for name, damage := range map[string]string{
		"root page":    "update sqlite_schema set rootpage = 99",
		"no statement": "update sqlite_schema set sql = 'x'",
		"duplicate":    "insert into sqlite_schema select * from sqlite_schema",
		"orphan index": "insert into sqlite_schema values('index', 'i', 't', 2, null)",
	} {
		t.Run(name, func(t *testing.T) {
			_, err := sqlitedb.Open(t.Context(), newDatabase(t, "pragma writable_schema=on", damage), sqlitedb.Options{})
			if sqlitedb.Refused(err) != sqlitedb.Malformed {
				t.Errorf("Open() = %v, want %q", err, sqlitedb.Malformed)
			}
		})
	}
}
