package app

import (
	"bufio"
	"bytes"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"path"
	"sync"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

// runRequests runs concurrent clients that each repeatedly insert a row and wait until it is durable on a
// quorum. [Report.Values] holds the latencies.
//
// The --client flag selects how the clients write:
//   - By default, a client commits locally and then asks lsnode to confirm that a quorum has the commit. Like
//     the threads of an application, the clients share one database connection and one client for the node's
//     API.
//   - With "connections", they do the same, but each client has its own database connection.
//   - With "extension", each client has its own connection with lsnode.so loaded. The extension makes each
//     commit wait for the quorum.
//   - With "rqlite", each client sends the insert to rqlite.
func runRequests(ctx context.Context, r *run) error {
	switch r.client {
	case "rqlite":
		return r.sendInserts(ctx)
	case "extension":
		return r.commitWithExtension(ctx)
	case "connections":
		return r.commitAndSync(ctx, r.clients)
	}
	return r.commitAndSync(ctx, 1)
}

func (r *run) sendInserts(ctx context.Context) (err error) {
	posters := make([]*poster, r.clients)
	for i := range posters {
		if posters[i], err = newPoster(ctx, r.url); err != nil {
			return err
		}
		defer posters[i].close()
	}
	if err := posters[0].send("/db/execute", []any{[]any{loadSchema}}); err != nil {
		return fmt.Errorf("prepare table: %w", err)
	}
	insert := []any{[]any{"INSERT INTO load(payload) VALUES(randomblob(?))", r.payload}}
	return r.concurrently(ctx, func(client int) error { return posters[client].send("/db/execute", insert) })
}

// commitAndSync spreads the clients over the given number of database connections. All clients share one
// [api.Syncer], which combines their syncs into one request.
func (r *run) commitAndSync(ctx context.Context, connections int) (err error) {
	node, err := url.Parse(r.url)
	if err != nil {
		return fmt.Errorf("find node: %w", err)
	}
	syncer := (&api.Client{Address: node.Host}).Syncer(path.Base(node.Path), requestTimeout)
	defer func() { err = errors.Join(err, syncer.Close()) }()
	inserters := make([]*inserter, connections)
	for i := range inserters {
		if inserters[i], err = r.newInserter(); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, inserters[i].conn.Close()) }()
	}
	return r.concurrently(ctx, func(client int) error {
		if err := inserters[client%connections].commit(r.payload); err != nil {
			return err
		}
		_, err := syncer.Sync(ctx)
		return err
	})
}

// commitWithExtension gives each client its own connection. Clients that shared one could not wait concurrently,
// because the extension waits inside the committing statement.
func (r *run) commitWithExtension(ctx context.Context) (err error) {
	inserters := make([]*inserter, r.clients)
	for i := range inserters {
		if inserters[i], err = r.newInserter(); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, inserters[i].conn.Close()) }()
		if err := inserters[i].conn.Load(r.extension); err != nil {
			return err
		}
	}
	return r.concurrently(ctx, func(client int) error { return inserters[client].commit(r.payload) })
}

// inserter commits single rows on one connection.
type inserter struct {
	conn   *Conn
	mu     sync.Mutex // serializes the clients that share the connection
	insert *sql.Stmt
}

// newInserter opens a connection, which the caller must close.
func (r *run) newInserter() (*inserter, error) {
	c, err := r.loadTable()
	if err != nil {
		return nil, err
	}
	insert, err := c.Prepare("INSERT INTO load(payload) VALUES(randomblob(?))")
	if err != nil {
		return nil, errors.Join(fmt.Errorf("prepare insert: %w", err), c.Close())
	}
	return &inserter{conn: c, insert: insert}, nil
}

// commit inserts a row with a payload of the given size.
func (in *inserter) commit(bytes int64) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	if _, err := in.insert.Exec(bytes); err != nil {
		return fmt.Errorf("commit: %w", err)
	}
	return nil
}

// concurrently starts one goroutine per client. Each goroutine calls the step callback repeatedly, until the
// run ends or the callback fails. The latencies of the successful calls go into the report.
func (r *run) concurrently(ctx context.Context, step func(client int) error) error {
	var mu sync.Mutex
	var wg sync.WaitGroup
	var errs []error
	start := Clock()
	r.report.First = start
	for client := range r.clients {
		wg.Go(func() {
			for n := int64(1); r.shouldContinue(ctx, start, n); n++ {
				startedAt := Clock()
				err := step(client)
				ended := Clock()
				mu.Lock()
				if err != nil && ctx.Err() == nil {
					errs = append(errs, fmt.Errorf("request %d of a client: %w", n, err))
				}
				if err == nil {
					r.report.Count++
					r.report.Last = max(r.report.Last, ended)
					r.report.Values = append(r.report.Values, ended-startedAt)
				}
				mu.Unlock()
				if err != nil {
					return
				}
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// requestTimeout limits how long a benchmark client waits for one request to lsnode or rqlite, including the
// response.
const requestTimeout = 30 * time.Second

// poster sends HTTP requests sequentially over one connection. It uses no background goroutines, to keep
// client overhead out of the measurement.
type poster struct {
	base   *url.URL
	conn   net.Conn
	reader *bufio.Reader
}

func newPoster(ctx context.Context, base string) (*poster, error) {
	u, err := url.Parse(base)
	if err != nil {
		return nil, fmt.Errorf("connect to server: %w", err)
	}
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", u.Host)
	if err != nil {
		return nil, fmt.Errorf("connect to server: %w", err)
	}
	return &poster{base: u, conn: conn, reader: bufio.NewReader(conn)}, nil
}

func (p *poster) close() { _ = p.conn.Close() } // no request is in flight

// send posts body as JSON to path, relative to the base URL. It returns an error if the status is not 200
// or the response contains an error.
func (p *poster) send(path string, body any) error {
	text, err := json.Marshal(body)
	if err != nil {
		return fmt.Errorf("encode request: %w", err)
	}
	to := *p.base
	to.Path += path
	req, err := http.NewRequest(http.MethodPost, to.String(), bytes.NewReader(text))
	if err != nil {
		return fmt.Errorf("make request: %w", err)
	}
	req.Header.Set("Content-Type", "application/json")
	if err := errors.Join(p.conn.SetDeadline(time.Now().Add(requestTimeout)), req.Write(p.conn)); err != nil {
		return fmt.Errorf("send request: %w", err)
	}
	res, err := http.ReadResponse(p.reader, req)
	if err != nil {
		return fmt.Errorf("read answer: %w", err)
	}
	defer res.Body.Close()
	response, err := io.ReadAll(io.LimitReader(res.Body, 1<<20))
	if err != nil {
		return fmt.Errorf("read answer: %w", err)
	}
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("post to %s: %s: %s", to.Path, res.Status, response)
	}
	var parsed struct {
		Error   string `json:"error"`
		Results []struct {
			Error string `json:"error"`
		} `json:"results"`
	}
	if err := json.Unmarshal(response, &parsed); err != nil {
		return fmt.Errorf("read answer %q: %w", response, err)
	}
	if parsed.Error != "" {
		return errors.New(parsed.Error)
	}
	for _, one := range parsed.Results {
		if one.Error != "" {
			return errors.New(one.Error)
		}
	}
	return nil
}
