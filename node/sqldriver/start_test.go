package sqldriver

import (
	"context"
	"database/sql"
	"path/filepath"
	"testing"
	"time"

	"github.com/mattn/go-sqlite3"

	"github.com/lsnode/lsnode/internal/core/confirm"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestCallbackGetsTheStartOfTheFirstUnconfirmedCommit(t *testing.T) {
	var before, start time.Time
	var commits []time.Time
	hooked := &sqlite3.SQLiteDriver{ConnectHook: func(c *sqlite3.SQLiteConn) error {
		c.RegisterCommitHook(func() int { commits = append(commits, time.Now()); return 0 })
		return nil
	}}
	db := sql.OpenDB(connector{Wrap(hooked, func(ctx context.Context) error {
		start, _ = confirm.Start(ctx)
		return nil
	}), filepath.Join(t.TempDir(), "app.db?_sync=0")})
	defer db.Close()
	must := func(_ any, err error) { t.Helper(); testenv.Must(t, err) }
	must(db.Exec("CREATE TABLE t(x)"))
	const insert = "INSERT INTO t VALUES(1)"
	prepared, err := db.Prepare(insert)
	testenv.Must(t, err)
	begin := func() *sql.Tx {
		tx, err := db.Begin()
		testenv.Must(t, err)
		must(tx.Exec(insert))
		before = time.Now()
		return tx
	}
	for name, commit := range map[string]func(){
		"two statements": func() { must(db.Exec(insert + ";" + insert)) },
		"prepared":       func() { must(prepared.Exec()) },
		"returning":      func() { testenv.Must(t, db.QueryRow(insert+" RETURNING x").Scan(new(int))) },
		"transaction":    func() { testenv.Must(t, begin().Commit()) },
		"COMMIT inside a transaction": func() {
			tx := begin()
			must(tx.Exec("COMMIT; BEGIN"))
			must(tx.Exec(insert))
			testenv.Must(t, tx.Commit())
		},
	} {
		commits = nil
		before = time.Now()
		commit()
		if start.Before(before) || start.After(commits[0]) {
			t.Errorf("%s: the start is %v, want it between %v and %v", name, start, before, commits[0])
		}
	}
}
