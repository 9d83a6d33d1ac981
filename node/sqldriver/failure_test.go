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

func TestWriteAfterAFailedScriptCommits(t *testing.T) {
	withReplica(t, "", func(t *testing.T, r *replica) {
		r.promote()
		r.db.SetMaxOpenConns(1)
		if err := execute(r.db, "BEGIN;"+insertRow+"; INSERT INTO missing VALUES(1); COMMIT"); err == nil {
			t.Fatal("the script succeeded")
		}
		testenv.Must(t, execute(r.db, insertRow))
		testenv.Must(t, r.db.Close())
		r.db = r.pool(r.countingDriver(), "")
		r.wantRows(1)
	})
}

func TestHeldConnectionKeepsTheTransactionOfAFailedScript(t *testing.T) {
	withReplica(t, "", func(t *testing.T, r *replica) {
		r.promote()
		c := r.pin()
		if err := execute(c, "BEGIN;"+insertRow+"; INSERT INTO missing VALUES(1)"); err == nil {
			t.Fatal("the script succeeded")
		}
		testenv.Must(t, execute(c, "COMMIT"))
		testenv.Must(t, c.Close())
		r.wantRows(1)
	})
}

func TestPartlyCommittedScriptIsNotRepeated(t *testing.T) {
	withReplica(t, "", func(t *testing.T, r *replica) {
		attach := &sqlite3.SQLiteDriver{ConnectHook: func(c *sqlite3.SQLiteConn) error {
			_, err := c.Exec("ATTACH ? AS replica; CREATE TABLE IF NOT EXISTS log(x)", []driver.Value{r.path})
			return err
		}}
		r.db = sql.OpenDB(connector{Wrap(attach, nil), filepath.Join(t.TempDir(), "local.db?_sync=0")})
		defer r.db.Close()
		r.fill(1)
		r.promote()
		if err := execute(r.db, "INSERT INTO log VALUES(1);"+insertRow); !isReadOnlyError(err) {
			t.Errorf("the script returned %v, want the read-only error", err)
		}
		var logged int
		testenv.Must(t, r.db.QueryRow("SELECT count(*) FROM log").Scan(&logged))
		if logged != 1 {
			t.Errorf("the script's first statement has stored %d rows, want 1", logged)
		}
		testenv.Must(t, execute(r.db, insertRow))
	})
}

// cancelingConn cancels a context when a query has returned its first row.
type cancelingConn struct {
	*sqlite3.SQLiteConn
	cancel context.CancelFunc
}

func (c cancelingConn) Open(name string) (driver.Conn, error) {
	conn, err := new(sqlite3.SQLiteDriver).Open(name)
	if err != nil {
		return nil, err
	}
	return cancelingConn{conn.(*sqlite3.SQLiteConn), c.cancel}, nil
}

func (c cancelingConn) QueryContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	rows, err := c.SQLiteConn.QueryContext(context.WithoutCancel(ctx), query, args)
	return &canceledRows{Rows: rows, ctx: ctx, cancel: c.cancel}, err
}

type canceledRows struct {
	driver.Rows
	ctx    context.Context
	cancel context.CancelFunc
}

func (r *canceledRows) Next(row []driver.Value) error {
	if err := r.ctx.Err(); err != nil {
		return err
	}
	defer r.cancel()
	return r.Rows.Next(row)
}

// A caller that repeats a query after an ordinary error would store its rows twice.
func TestQueryThatIsCanceledAfterItsWriteIsUnconfirmed(t *testing.T) {
	withReplica(t, "", func(t *testing.T, r *replica) {
		r.promote()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		err := r.pool(cancelingConn{cancel: cancel}, "").QueryRowContext(ctx, insertRow+", (2) RETURNING x").Err()
		if _, ok := errors.AsType[*Unconfirmed](err); !ok || !errors.Is(err, context.Canceled) {
			t.Errorf("the query returned %v, want an unconfirmed commit with the cause %v", err, context.Canceled)
		}
		r.wantRows(2)
	})
}
