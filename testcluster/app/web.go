package app

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"time"
)

// Page is the JSON response of the web application.
type Page struct {
	Node string `json:"node"` // the application's --name
	// Seq is the highest sequence number among the rows that the requesting client has written, or 0 if there
	// are none.
	Seq int64 `json:"seq"`
	All int64 `json:"all"` // number of notes from all clients
}

// runWeb serves a database of notes over HTTP, like a small web application that is unaware of other nodes.
// A POST adds a note, with the query parameters "client" and "seq" as its author and number. Both POST and
// GET respond with a [Page].
func runWeb(ctx context.Context, r *run) error { return r.serveHTTP(ctx, r.serveNotes) }

func runTenants(ctx context.Context, r *run) error { return r.serveHTTP(ctx, r.tenantsHandler) }

// serveHTTP serves requests at --listen until ctx is done.
func (r *run) serveHTTP(ctx context.Context, handler http.HandlerFunc) error {
	listener, err := net.Listen("tcp", r.listen)
	if err != nil {
		return fmt.Errorf("listen for clients: %w", err)
	}
	srv := &http.Server{Handler: handler, ReadHeaderTimeout: 10 * time.Second}
	defer context.AfterFunc(ctx, func() { _ = srv.Close() })()
	if err := srv.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// serveNotes handles one request, using a new database connection.
func (r *run) serveNotes(w http.ResponseWriter, request *http.Request) {
	query := request.URL.Query()
	client, err := strconv.ParseInt(query.Get("client"), 10, 64)
	if err != nil {
		http.Error(w, "client: want a number", http.StatusBadRequest)
		return
	}
	conn, err := Open(r.db, Settings{Busy: 5 * time.Second, Synchronous: r.sync})
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	defer conn.Close()
	if request.Method == http.MethodPost {
		seq, err := strconv.ParseInt(query.Get("seq"), 10, 64)
		if err == nil {
			err = conn.Exec("INSERT INTO item(n, body) VALUES(?, ?)", client, strconv.FormatInt(seq, 10))
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
	}
	page := Page{Node: r.name}
	err = conn.Row(fmt.Sprintf("SELECT coalesce(max(CAST(body AS INTEGER)) FILTER (WHERE n=%d), 0), count(*) FROM item",
		client), &page.Seq, &page.All)
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(page) // a write error only means that the client has disconnected
}
