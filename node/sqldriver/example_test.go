package sqldriver_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/mattn/go-sqlite3"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/sqldriver"
)

// Wrap a SQLite driver so that each commit returns only when it is durable on a majority.
func ExampleWrap() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	dataDir, path, stop := startNode(ctx) // in production: "/var/lib/lsnode" and "/srv/app/app.db"
	defer stop()

	client, err := api.LocalClient(dataDir)
	if err != nil {
		log.Fatal(err)
	}
	syncer := client.Syncer("app", 30*time.Second)
	defer syncer.Close()
	sql.Register("sqlite-lsnode", sqldriver.Wrap(&sqlite3.SQLiteDriver{}, func(ctx context.Context) error {
		synced, err := syncer.Sync(ctx)
		if err == nil {
			fmt.Println("durable on", synced.Nodes)
		}
		return err
	}))
	db, err := sql.Open("sqlite-lsnode", path+"?_busy_timeout=5000")
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()

	_, err = db.ExecContext(ctx, "INSERT INTO note VALUES('hello')")
	if _, unconfirmed := errors.AsType[*sqldriver.Unconfirmed](err); unconfirmed {
		fmt.Println("committed locally, but a failover may lose it") // do not retry: the row would be there twice
	} else if err != nil {
		log.Fatal(err)
	} else {
		fmt.Println("committed")
	}
	// Output:
	// durable on [n1]
	// committed
}
