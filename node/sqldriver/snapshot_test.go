package sqldriver

import (
	"database/sql"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// holdsSnapshot reports whether another connection is reading. With a rollback journal, a reader blocks an exclusive lock.
func (r *replica) holdsSnapshot() bool {
	r.promote()
	defer r.fence()
	plain, err := sql.Open("sqlite3", r.path+"?_busy_timeout=0")
	testenv.Must(r.t, err)
	defer plain.Close()
	return execute(plain, "BEGIN EXCLUSIVE; COMMIT") != nil
}

func TestRejectedFirstStatementReleasesTheSnapshot(t *testing.T) {
	for _, query := range []string{insertRow, insertRow + " RETURNING x", "CREATE TABLE IF NOT EXISTS t(x); DELETE FROM t"} {
		for _, idle := range []int{0, 1} {
			withReplica(t, "_txlock=immediate", func(t *testing.T, r *replica) {
				r.fill(idle)
				tx, err := r.db.Begin()
				testenv.Must(t, err)
				defer tx.Rollback()
				if _, err := tx.Exec(query); !isReadOnlyError(err) {
					t.Fatalf("%s returned %v, want the read-only error", query, err)
				}
				if r.holdsSnapshot() {
					t.Errorf("%s holds a snapshot, with %d idle connections before", query, idle)
				}
				testenv.Must(t, tx.QueryRow("SELECT count(*) FROM t").Scan(new(int)))
				testenv.Must(t, tx.Commit())
			})
		}
	}
}

func TestRejectedStatementKeepsTheTransactionsEarlierWork(t *testing.T) {
	const temporary = "CREATE TEMP TABLE kept(x)"
	for _, c := range []struct{ before, rejected, after string }{
		{temporary, insertRow, "SELECT * FROM kept"},
		{"", temporary + ";" + insertRow, "SELECT * FROM kept"},
		{"", "SAVEPOINT s;" + insertRow, "RELEASE s"},
	} {
		withReplica(t, "_txlock=immediate", func(t *testing.T, r *replica) {
			tx, err := r.db.Begin()
			testenv.Must(t, err)
			defer tx.Rollback()
			if c.before != "" {
				_, err = tx.Exec(c.before)
				testenv.Must(t, err)
			}
			if _, err := tx.Exec(c.rejected); !isReadOnlyError(err) {
				t.Fatalf("%s returned %v, want the read-only error", c.rejected, err)
			}
			if _, err := tx.Exec(c.after); err != nil {
				t.Errorf("after %q and %q, %s failed: %v", c.before, c.rejected, c.after, err)
			}
		})
	}
}

func TestRejectedWriteToAnAttachedDatabaseKeepsTheWriteLock(t *testing.T) {
	withReplica(t, "_txlock=immediate", func(t *testing.T, r *replica) {
		r.promote()
		other := filepath.Join(t.TempDir(), "other.db")
		conn := r.pin()
		_, err := conn.ExecContext(t.Context(), "VACUUM INTO ?1; ATTACH 'file:' || ?1 || '?mode=ro' AS other", other, other)
		testenv.Must(t, err)
		tx, err := conn.BeginTx(t.Context(), nil)
		testenv.Must(t, err)
		defer tx.Rollback()
		if _, err := tx.Exec("DELETE FROM other.t"); !isReadOnlyError(err) {
			t.Fatalf("the write returned %v, want the read-only error", err)
		}
		plain, err := sql.Open("sqlite3", r.path+"?_busy_timeout=0")
		testenv.Must(t, err)
		defer plain.Close()
		if execute(plain, insertRow) == nil {
			t.Error("another connection could write during the immediate transaction")
		}
	})
}
