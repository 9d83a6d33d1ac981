// Command demo-app is the example application in docker-compose.yml. It serves a page of notes, reading
// from the local replica and writing on the primary.
//
//	browser ─▶ demo-app on any node ── reads ──▶ local replica
//	                  │ POST /notes                    ▲ lsnode
//	                  └─▶ demo-app on the primary ── writes ──▶ its database
//
// It shows how an application works with lsnode: query the local node for the primary, write only there,
// and open a new connection for writing after a promotion. It uses only lsnode's status endpoint.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"
)

func main() {
	var (
		listen = flag.String("listen", ":8080", "HTTP listen address")
		path   = flag.String("db", "", "path of the database or its replica on this node")
		node   = flag.String("node", "http://127.0.0.1:7480", "URL of the local node's HTTP API")
		peers  = flag.String("peers", "", "application URLs of all nodes, as NODE=URL,NODE=URL")
		every  = flag.Duration("every", 0, "write a note at this interval while the local node is primary (0 disables)")
		check  = flag.String("check", "", "health check: request this URL and exit with status 0 if it returns 200")
	)
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if *check != "" {
		if err := get(ctx, *check, nil); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	others, err := parsePeers(*peers)
	if err != nil || *path == "" {
		fmt.Fprintln(os.Stderr,
			errors.Join(err, errors.New("usage: demo-app -db PATH [-node URL] [-peers NODE=URL,…] [-every 1s]")))
		os.Exit(2)
	}
	app := &application{notes: notes{path: *path}, node: strings.TrimSuffix(*node, "/"), peers: others}
	if err := app.run(ctx, *listen, *every); err != nil {
		log.Fatal(err)
	}
}

// parsePeers parses a list such as "n1=http://app1:8080,n2=http://app2:8080".
func parsePeers(text string) (map[string]string, error) {
	peers := map[string]string{}
	for _, one := range strings.FieldsFunc(text, func(r rune) bool { return r == ',' }) {
		node, url, ok := strings.Cut(one, "=")
		if !ok || node == "" || !strings.HasPrefix(url, "http") {
			return nil, fmt.Errorf("invalid peer %q: expected NODE=URL", one)
		}
		peers[node] = strings.TrimSuffix(url, "/")
	}
	return peers, nil
}

// run serves the page and writes periodic notes until ctx is done.
func (a *application) run(ctx context.Context, listen string, every time.Duration) error {
	server := &http.Server{Addr: listen, Handler: a.handler(), ReadHeaderTimeout: 5 * time.Second}
	done := make(chan struct{})
	go func() {
		defer close(done)
		a.writePeriodically(ctx, every)
	}()
	stop := context.AfterFunc(ctx, func() {
		grace, cancel := context.WithTimeout(context.Background(), 3*time.Second)
		defer cancel()
		_ = server.Shutdown(grace) // unfinished requests are dropped when the process exits
	})
	defer stop()
	err := server.ListenAndServe()
	if ctx.Err() != nil {
		<-done
		return nil
	}
	return fmt.Errorf("serve the page on %s: %w", listen, err)
}

// writePeriodically adds a note at each interval while this node is primary. It returns immediately if the
// interval is not positive.
func (a *application) writePeriodically(ctx context.Context, every time.Duration) {
	if every <= 0 {
		return
	}
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		st, err := a.status(ctx)
		if err != nil || st.Role != "primary" {
			continue // only the primary can write
		}
		if err := a.notes.add(ctx, st.Node, "still here"); err != nil {
			log.Printf("add note: %v", err) // the node may have been demoted; the next tick checks again
		}
	}
}
