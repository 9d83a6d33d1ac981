package node_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/mattn/go-sqlite3"

	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/sqldriver"
)

func Example_service() {
	node.Guard()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	path := filepath.Join(os.Getenv("DIR"), "app.db")
	running, err := node.Start(ctx, node.Config{
		Name:      os.Getenv("NAME"),
		DataDir:   filepath.Join(os.Getenv("DIR"), "lsnode"),
		Databases: []node.Database{{Name: "app", Path: path}},
		Listen:    os.Getenv("LISTEN"),                // for the other nodes
		HTTP:      os.Getenv("STATUS"),                // the status page and the HTTP API
		Peers:     strings.Fields(os.Getenv("PEERS")), // empty on the node that bootstraps the cluster
		Token:     os.Getenv("TOKEN"),
	})
	if err != nil {
		log.Fatal(err)
	}
	err = serve(ctx, running, path)
	if err := errors.Join(err, running.Stop()); err != nil {
		log.Fatal(err)
	}
}

// serve runs the service until ctx is done or the node stops.
func serve(ctx context.Context, running *node.Running, path string) error {
	if err := running.Ready(ctx); err != nil {
		return err
	}
	sql.Register("lsnode", sqldriver.Wrap(&sqlite3.SQLiteDriver{}, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		_, err := running.Sync(ctx, "app")
		return err
	}))
	db, err := sql.Open("lsnode", path+"?_journal_mode=WAL&_busy_timeout=5000")
	if err != nil {
		return err
	}
	defer db.Close()

	server := &http.Server{Addr: os.Getenv("WEB"), Handler: routes(db, running)}
	defer server.Shutdown(context.Background())
	failed := make(chan error, 1)
	go func() { failed <- server.ListenAndServe() }()
	for {
		select {
		case change := <-running.Changes():
			if change.Role != api.RolePrimary {
				continue
			}
			// Every new primary migrates, because its predecessor may have failed before it did.
			if _, err := db.ExecContext(ctx, "CREATE TABLE IF NOT EXISTS notes (text TEXT)"); err != nil {
				return err
			}
		case err := <-failed:
			return err
		case <-running.Done():
			return nil // Stop returns the reason
		case <-ctx.Done():
			return nil
		}
	}
}

func routes(db *sql.DB, running *node.Running) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /notes", func(w http.ResponseWriter, r *http.Request) {
		var notes string
		if err := db.QueryRowContext(r.Context(), "SELECT json_group_array(text) FROM notes").Scan(&notes); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		fmt.Fprintln(w, notes)
	})
	mux.HandleFunc("POST /notes", func(w http.ResponseWriter, r *http.Request) {
		_, err := db.ExecContext(r.Context(), "INSERT INTO notes VALUES (?)", r.FormValue("text"))
		_, unconfirmed := errors.AsType[*sqldriver.Unconfirmed](err)
		cause, _ := errors.AsType[sqlite3.Error](err)
		switch {
		case err == nil: // no failover can lose the note
			w.WriteHeader(http.StatusCreated)
		case unconfirmed: // the note may survive, so a retry could store it twice
			http.Error(w, err.Error(), http.StatusGatewayTimeout)
		case cause.Code == sqlite3.ErrReadonly: // nothing was written
			http.Error(w, "write to the primary: "+running.Status(r.Context()).Primary, http.StatusMisdirectedRequest)
		default:
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})
	return mux
}
