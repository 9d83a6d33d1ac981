package sqldriver

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"testing"

	"github.com/mattn/go-sqlite3"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// With a shared cache, SQLite can report a commit to another connection's WAL hook. The driver must not depend on such
// shared state: each write waits, and no read does.
func TestOnlyTheWriterWaitsWithSharedCache(t *testing.T) {
	d := Wrap(&sqlite3.SQLiteDriver{}, func(context.Context) error { return errors.New("no majority") })
	db := sql.OpenDB(connector{d, "file:" + filepath.Join(t.TempDir(), "app.db") + "?cache=shared&_journal=WAL&_sync=0"})
	defer db.Close()
	writer, err := db.Conn(t.Context())
	testenv.Must(t, err)
	defer writer.Close()
	write := func(query string) {
		t.Helper()
		_, err := writer.ExecContext(t.Context(), query)
		if _, unconfirmed := errors.AsType[*Unconfirmed](err); !unconfirmed {
			t.Errorf("%s returned %v, want an unconfirmed commit", query, err)
		}
	}
	write("CREATE TABLE t(x)")

	const rounds = 100
	var readers sync.WaitGroup
	for range 2 {
		readers.Go(func() {
			for range rounds {
				_, err := db.Exec("SELECT 1")
				if _, unconfirmed := errors.AsType[*Unconfirmed](err); unconfirmed {
					t.Errorf("a read returned %v", err)
				}
			}
		})
	}
	for i := range rounds {
		write(fmt.Sprintf("INSERT INTO t VALUES(%d)", i))
		write(fmt.Sprintf("BEGIN; UPDATE t SET x = -x WHERE x = %d; COMMIT", i))
	}
	readers.Wait()
}
