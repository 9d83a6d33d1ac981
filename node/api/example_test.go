package api_test

import (
	"context"
	"database/sql"
	"fmt"
	"log"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

// Find the node on this host by its data directory, and read its status.
func ExampleLocalClient() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	client, err := api.LocalClient("/var/lib/lsnode")
	if err != nil {
		log.Fatal(err)
	}
	status, err := client.Status(ctx)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(status.Node, "is", status.Role)
}

// Make a commit durable on a majority, and use its bookmark to read that commit on any node.
func ExampleSyncer() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	client, err := api.LocalClient("/var/lib/lsnode")
	if err != nil {
		log.Fatal(err)
	}
	syncer := client.Syncer("app", 30*time.Second)
	defer syncer.Close()
	db, err := sql.Open("sqlite3", "/srv/app/app.db?_busy_timeout=5000")
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()

	if _, err := db.ExecContext(ctx, "INSERT INTO note VALUES('hello')"); err != nil {
		log.Fatal(err)
	}
	synced, err := syncer.Sync(ctx)
	if err != nil {
		log.Fatal(err) // the row is committed locally, but a failover may lose it
	}
	fmt.Println("durable on", synced.Nodes)

	// A reader on any node waits for the bookmark before it queries its local replica.
	if _, err := client.Wait(ctx, "app", synced.Bookmark, 30*time.Second); err != nil {
		log.Fatal(err)
	}
	var text string
	if err := db.QueryRowContext(ctx, "SELECT text FROM note").Scan(&text); err != nil {
		log.Fatal(err)
	}
	fmt.Println(text)
}
