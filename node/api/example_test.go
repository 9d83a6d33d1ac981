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
	dataDir, _, stop := startNode(ctx) // in production: "/var/lib/lsnode"
	defer stop()

	client, err := api.LocalClient(dataDir)
	if err != nil {
		log.Fatal(err)
	}
	status, err := client.Status(ctx)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(status.Node, "is", status.Role)
	// Output: n1 is primary
}

// Make a commit durable on a majority, and use its bookmark to read that commit on any node.
func ExampleSyncer() {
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
	db, err := sql.Open("sqlite3", path+"?_busy_timeout=5000")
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
	// Output:
	// durable on [n1]
	// hello
}
