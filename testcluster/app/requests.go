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

// runRequests has many clients each make one row durable on a majority after the
// other. Values holds how long each took.
//
// Against lsnode a client commits to the database and then syncs it; all share one
// connection to each, as the threads of an application do; or each has a connection to the
// database that has loaded lsnode.so, and just commits. Against rqlite a client
// sends the insert.
func runRequests(ctx context.Context, r *run) error {
	switch r.client {
	case "rqlite":
		return r.sendInserts(ctx)
	case "extension":
		return r.commitSafely(ctx)
	}
	return r.commitAndSync(ctx)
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

func (r *run) commitAndSync(ctx context.Context) (err error) {
	node, err := url.Parse(r.url)
	if err != nil {
		return fmt.Errorf("find node: %w", err)
	}
	syncer := (&api.Client{Address: node.Host}).Syncer(path.Base(node.Path), answerLimit)
	defer func() { err = errors.Join(err, syncer.Close()) }()
	c, err := r.loadTable()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	insert, err := c.Prepare("INSERT INTO load(payload) VALUES(randomblob(?))")
	if err != nil {
		return fmt.Errorf("prepare insert: %w", err)
	}
	var one sync.Mutex
	return r.concurrently(ctx, func(int) error {
		one.Lock()
		_, err := insert.Exec(r.payload)
		one.Unlock()
		if err != nil {
			return fmt.Errorf("commit: %w", err)
		}
		_, err = syncer.Sync(ctx)
		return err
	})
}

func (r *run) commitSafely(ctx context.Context) (err error) {
	inserts := make([]*sql.Stmt, r.clients)
	for i := range inserts {
		c, err := r.loadTable()
		if err != nil {
			return err
		}
		defer c.Close() //nolint:errcheck // all was committed
		if err := c.Load(r.extension); err != nil {
			return err
		}
		if inserts[i], err = c.Prepare("INSERT INTO load(payload) VALUES(randomblob(?))"); err != nil {
			return fmt.Errorf("prepare insert: %w", err)
		}
	}
	return r.concurrently(ctx, func(client int) error {
		_, err := inserts[client].Exec(r.payload)
		return err
	})
}

// concurrently has each client take step after step until the time is over.
func (r *run) concurrently(ctx context.Context, step func(client int) error) error {
	var mu sync.Mutex
	var wg sync.WaitGroup
	var errs []error
	start := Clock()
	r.report.First = start
	for client := range r.clients {
		wg.Go(func() {
			for n := int64(1); r.goesOn(ctx, start, n); n++ {
				begun := Clock()
				err := step(client)
				ended := Clock()
				mu.Lock()
				if err != nil && ctx.Err() == nil {
					errs = append(errs, fmt.Errorf("request %d of a client: %w", n, err))
				}
				if err == nil {
					r.report.Count++
					r.report.Last = max(r.report.Last, ended)
					r.report.Values = append(r.report.Values, ended-begun)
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

// answerLimit bounds a request and its answer.
const answerLimit = 30 * time.Second

// poster sends requests over one connection, one after the other, without a goroutine
// of its own: what a client costs is not what is measured.
type poster struct {
	base   *url.URL
	conn   net.Conn
	answer *bufio.Reader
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
	return &poster{base: u, conn: conn, answer: bufio.NewReader(conn)}, nil
}

func (p *poster) close() { _ = p.conn.Close() } // nothing is under way

// send posts body as JSON to a path below the base. Any answer but
// 200 is an error, and so is an error of SQLite inside of it.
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
	if err := errors.Join(p.conn.SetDeadline(time.Now().Add(answerLimit)), req.Write(p.conn)); err != nil {
		return fmt.Errorf("send request: %w", err)
	}
	res, err := http.ReadResponse(p.answer, req)
	if err != nil {
		return fmt.Errorf("read answer: %w", err)
	}
	defer res.Body.Close()
	answer, err := io.ReadAll(io.LimitReader(res.Body, 1<<20))
	if err != nil {
		return fmt.Errorf("read answer: %w", err)
	}
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("post to %s: %s: %s", to.Path, res.Status, answer)
	}
	var parsed struct {
		Error   string `json:"error"`
		Results []struct {
			Error string `json:"error"`
		} `json:"results"`
	}
	if err := json.Unmarshal(answer, &parsed); err != nil {
		return fmt.Errorf("read answer %q: %w", answer, err)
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
