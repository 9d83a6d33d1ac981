package node_test

import (
	"context"
	"database/sql"
	"fmt"
	"log"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	_ "github.com/mattn/go-sqlite3" // the same SQLite library that the node uses

	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// A program that embeds a node must call node.Guard first in main. In a test binary, TestMain takes the
// place of main.
func TestMain(m *testing.M) {
	node.Guard()
	if len(os.Args) == 2 && os.Args[1] == serviceArgument {
		Example_service()
		return
	}
	testenv.Parallel(4) // the tests mostly wait for elections
	os.Exit(m.Run())
}

// This example embeds a node in an application. The application writes once the node is primary, and then calls
// Sync to wait until no failover can lose the commit. Sync returns a bookmark, a string that identifies the
// commit.
func Example() {
	dir, err := os.MkdirTemp("", "lsnode-example-")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "app.db")
	if err := prepare(path); err != nil {
		log.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	running, err := node.Start(ctx, node.Config{
		Name: "n1", DataDir: filepath.Join(dir, "data"), Databases: []node.Database{{Path: path}},
		Listen: "127.0.0.1:0", HTTP: "127.0.0.1:0", Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		log.Fatal(err)
	}
	for change := range running.Changes() {
		if change.Role == api.RolePrimary {
			fmt.Println("primary is", change.Primary)
			break
		}
	}
	// Open the database only after the node has become primary. Until then the file may be marked read-only,
	// and a connection that has seen that mark stays read-only.
	db, err := sql.Open("sqlite3", path+"?_busy_timeout=1000")
	if err != nil {
		log.Fatal(err)
	}
	if _, err := db.ExecContext(ctx, "INSERT INTO note VALUES('hello')"); err != nil {
		log.Fatal(err)
	}
	bookmark, err := running.Sync(ctx, "app")
	if err != nil {
		log.Fatal(err)
	}
	// In a real application, call Wait on the node that serves the read.
	if err := running.Wait(ctx, "app", bookmark); err != nil {
		log.Fatal(err)
	}
	var text string
	if err := db.QueryRowContext(ctx, "SELECT text FROM note").Scan(&text); err != nil {
		log.Fatal(err)
	}
	guard := running.Status(ctx).Guard.State
	if err := db.Close(); err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s, guard %s, stopped: %v\n", text, guard, running.Stop())
	// Output:
	// primary is n1
	// hello, guard alive, stopped: <nil>
}

func prepare(path string) error {
	db, err := sql.Open("sqlite3", path)
	if err != nil {
		return err
	}
	if _, err := db.Exec("CREATE TABLE note(text)"); err != nil {
		return err
	}
	return db.Close()
}
