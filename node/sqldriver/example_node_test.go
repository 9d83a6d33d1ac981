package sqldriver_test

import (
	"context"
	"database/sql"
	"errors"
	"log"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	_ "github.com/mattn/go-sqlite3"

	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/node/api"
)

// A program that embeds a node must call node.Guard first. In a test binary, TestMain is the place for
// that.
func TestMain(m *testing.M) {
	node.Guard()
	os.Exit(m.Run())
}

// startNode starts a single node with the database "app", which has a table note(text), and waits until the
// node is primary. The node stands in for the "lsnode run" process that runs beside an application in
// production.
func startNode(ctx context.Context) (dataDir, path string, stop func()) {
	dir, err := os.MkdirTemp("", "lsnode-example-")
	if err != nil {
		log.Fatal(err)
	}
	dataDir, path = filepath.Join(dir, "data"), filepath.Join(dir, "app.db")
	db, err := sql.Open("sqlite3", path)
	if err != nil {
		log.Fatal(err)
	}
	_, err = db.ExecContext(ctx, "CREATE TABLE note(text)")
	if err := errors.Join(err, db.Close()); err != nil {
		log.Fatal(err)
	}
	running, err := node.Start(ctx, node.Config{
		Name: "n1", DataDir: dataDir, Databases: []node.Database{{Path: path}},
		Listen: "127.0.0.1:0", HTTP: "127.0.0.1:0", Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		log.Fatal(err)
	}
	for change := range running.Changes() {
		if change.Role == api.RolePrimary {
			break
		}
	}
	return dataDir, path, func() {
		if err := errors.Join(running.Stop(), os.RemoveAll(dir)); err != nil {
			log.Fatal(err)
		}
	}
}
