package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"

	"github.com/lsnode/lsnode/testcluster/ports"
)

// rqlite is a cluster of rqlited processes.
type rqlite struct {
	url       string // base URL of the first node that accepted a write
	nodes     []*server
	addresses []string // HTTP address of each node
}

// startRqlite starts the given number of nodes, and returns once the cluster accepts writes.
func (b *bench) startRqlite(ctx context.Context, nodes int) (*rqlite, error) {
	addresses, err := freeAddresses(2 * nodes)
	if err != nil {
		return nil, err
	}
	r := &rqlite{addresses: addresses[:nodes]}
	for i := range nodes {
		s, err := b.startRqlited(ctx, i, r.addresses, addresses[nodes:])
		if err != nil {
			r.stop()
			return nil, err
		}
		r.nodes = append(r.nodes, s)
		// Wait until this node is ready before starting the next one. Later nodes join the cluster through the
		// first node.
		err = s.until(ctx, "a node of rqlite", func() bool {
			_, ok := readResponse(http.Get("http://" + addresses[i] + "/readyz"))
			return ok
		})
		if err != nil {
			r.stop()
			return nil, err
		}
	}
	if err := r.findLeader(ctx, r.addresses); err != nil {
		r.stop()
		return nil, err
	}
	return r, nil
}

func (r *rqlite) stop() {
	for _, s := range r.nodes {
		s.stop()
	}
}

// findLeader waits until a node accepts a write, and stores its URL in r.url.
func (r *rqlite) findLeader(ctx context.Context, addresses []string) error {
	return r.nodes[0].until(ctx, "a leader of rqlite", func() bool {
		for _, address := range addresses {
			body := strings.NewReader(`[["CREATE TABLE IF NOT EXISTS load(id INTEGER PRIMARY KEY, payload BLOB)"]]`)
			text, ok := readResponse(http.Post("http://"+address+"/db/execute", "application/json", body))
			// while starting, rqlite may report an error in a response with status 200
			if ok && !strings.Contains(text, `"error"`) {
				r.url = "http://" + address
				return true
			}
		}
		return false
	})
}

// readResponse returns the response body and reports whether the request succeeded with status 200.
func readResponse(res *http.Response, err error) (text string, ok bool) {
	if err != nil {
		return "", false
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	return string(body), err == nil && res.StatusCode == http.StatusOK
}

// startRqlited starts node i of a cluster, given the HTTP and Raft addresses of all nodes.
func (b *bench) startRqlited(ctx context.Context, i int, httpAddresses, raftAddresses []string) (*server, error) {
	path, err := filepath.Abs(b.Rqlited)
	if err != nil {
		return nil, fmt.Errorf("find rqlited: %w", err)
	}
	if err := b.noteVersion(ctx, "rqlite", path, "-version"); err != nil {
		return nil, err
	}
	argv := []string{path, "-node-id", fmt.Sprint(i + 1), "-http-addr", httpAddresses[i], "-raft-addr", raftAddresses[i]}
	if i > 0 {
		argv = append(argv, "-join", raftAddresses[0])
	}
	name := fmt.Sprintf("%d-of-%d", i+1, len(httpAddresses))
	return b.serve("rqlited-"+name, nil, append(argv, b.partPath("rqlite-"+name))...)
}

// freeAddresses returns n loopback addresses that are currently unused.
func freeAddresses(n int) (all []string, err error) {
	for range n {
		address, err := ports.Address()
		if err != nil {
			return nil, err
		}
		all = append(all, address)
	}
	return all, nil
}
