// Package sqldriver gives Go programs that cannot load the SQLite extension lsnode.so its two main features: a
// commit returns only once it is durable, and a connection pool can write again after a failover.
//
//	client, err := api.LocalClient("/var/lib/lsnode")
//	syncer := client.Syncer("app", 5*time.Second)
//	sql.Register("lsnode", sqldriver.Wrap(&sqlite3.SQLiteDriver{}, func(ctx context.Context) error {
//		_, err := syncer.Sync(ctx)
//		return err
//	}))
//	db, err := sql.Open("lsnode", "/srv/app/app.db")
//
// A connection that has read on a follower stays read-only. The pool replaces it when it next hands it out after a
// promotion. A [database/sql.Conn] from before the promotion can still read, but must be acquired again for writes.
//
// The package can wrap any SQLite driver that implements the context-aware interfaces of database/sql/driver.
package sqldriver
