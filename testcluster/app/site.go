package app

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"
)

// sitePool is the number of connections that the site keeps open with --mode pool.
const sitePool = 4

// site behaves like an application on a large framework. It needs --start-time before it listens, and at SIGTERM it
// waits for its open requests, which include event streams.
//
//	POST /        inserts a row
//	GET /         reads the newest row's ID
//	GET /events   streams an event every second, until the client disconnects
type site struct {
	*run
	pool chan *Conn // nil if each request opens its own connection
}

// runSite serves a [site]. --mode is "request" or "pool". With --extension, every connection loads lsnode.so.
func runSite(ctx context.Context, r *run) error {
	s := &site{run: r}
	if sleep(ctx, r.startTime); ctx.Err() != nil {
		return nil
	}
	switch r.mode {
	case "request":
	case "pool":
		s.pool = make(chan *Conn, sitePool)
		for range sitePool {
			c, err := s.connect()
			if err != nil {
				return err
			}
			defer c.Close()
			s.pool <- c
		}
	default:
		return fmt.Errorf("start the site: --mode is %q, want request or pool", r.mode)
	}
	listener, err := net.Listen("tcp", r.listen)
	if err != nil {
		return fmt.Errorf("listen for clients: %w", err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /{$}", s.handler("INSERT INTO item(n, body) VALUES(0, 'note')"))
	mux.HandleFunc("GET /{$}", s.handler("SELECT max(id) FROM item"))
	mux.HandleFunc("GET /events", serveEvents)
	server, failed := &http.Server{Handler: mux, ReadHeaderTimeout: 10 * time.Second}, make(chan error, 1)
	go func() { failed <- server.Serve(listener) }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
		return server.Shutdown(context.WithoutCancel(ctx))
	}
}

// connect opens a connection and reads the schema, as a framework does.
func (s *site) connect() (*Conn, error) {
	c, err := Open(s.db, Settings{Busy: 5 * time.Second, Synchronous: s.sync})
	if err != nil {
		return nil, err
	}
	if s.extension != "" {
		err = c.Load(s.extension)
	}
	if err == nil {
		err = c.Exec("SELECT count(*) FROM sqlite_schema")
	}
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// handler returns a handler that runs one statement, and responds with status 500 if that fails.
func (s *site) handler(statement string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		if err := s.exec(statement); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	}
}

func (s *site) exec(statement string) error {
	if s.pool != nil {
		c := <-s.pool
		defer func() { s.pool <- c }()
		return c.Exec(statement)
	}
	c, err := s.connect()
	if err != nil {
		return err
	}
	return errors.Join(c.Exec(statement), c.Close())
}

func serveEvents(w http.ResponseWriter, request *http.Request) {
	w.Header().Set("Content-Type", "text/event-stream")
	for ctx := request.Context(); ctx.Err() == nil; sleep(ctx, time.Second) {
		fmt.Fprint(w, "data: tick\n\n")
		if http.NewResponseController(w).Flush() != nil {
			return
		}
	}
}
