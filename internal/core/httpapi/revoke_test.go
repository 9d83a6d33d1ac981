package httpapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/events"
	"github.com/lsnode/lsnode/internal/core/httpwire"
	"github.com/lsnode/lsnode/internal/sys/atomicfile"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/api/hrana"
	"github.com/lsnode/lsnode/walstream"
)

// rotatingNode is an API server whose cluster token a test can rotate. Its fake backend can hold a request
// until that request is canceled.
type rotatingNode struct {
	*fakeBackend
	t       *testing.T
	ctx     context.Context
	server  *Server
	address string
	file    string // path of the file that holds the current cluster token
	token   atomic.Value
	started chan string
	closed  chan string // receives a description of each request that closes an SQL session
}

func newRotatingNode(t *testing.T, statementGrace time.Duration) *rotatingNode {
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	t.Cleanup(cancel)
	n := &rotatingNode{t: t, ctx: ctx, file: filepath.Join(t.TempDir(), api.TokenFile), started: make(chan string, 16),
		closed: make(chan string, 16)}
	n.fakeBackend = &fakeBackend{
		wait: func(ctx context.Context, _ string, _ walstream.Position) error { return n.block(ctx, "wait") },
		change: func(ctx context.Context, what string) error {
			if what == "sync slow" || what == "once waiting" {
				return n.block(ctx, what)
			}
			return nil
		},
	}
	n.server = New(Config{Backend: n, SQL: n, Changes: n, Events: eventLog(t, 1), Logger: slog.New(slog.DiscardHandler),
		Tokens: func() []string { return []string{n.token.Load().(string)} }})
	n.server.statementGrace, n.server.transactionGrace = statementGrace, 0
	n.rotate(testToken)
	n.server.cfg.Access.Set(Tokens{Read: []string{readToken}})
	c, stop := startServer(t, n.server)
	t.Cleanup(func() { _ = stop() })
	n.address = c.Address
	return n
}

// rotate replaces the cluster token. Like a real node, it first writes the token file that clients read, and
// then makes the server accept only the new token.
func (n *rotatingNode) rotate(token string) {
	if err := atomicfile.WriteFile(n.file, []byte(token), 0o600); err != nil {
		n.t.Error(err)
	}
	n.token.Store(token)
	n.server.cfg.Access.Recheck()
}

func (n *rotatingNode) block(ctx context.Context, what string) error {
	n.started <- what
	<-ctx.Done()
	return ctx.Err()
}

func (n *rotatingNode) next(from chan string) string {
	n.t.Helper()
	select {
	case text := <-from:
		return text
	case <-n.ctx.Done():
		n.t.Fatal("timed out")
		return ""
	}
}

// Changes sends row changes continuously and ignores ctx, like a real source whose client is far behind.
func (n *rotatingNode) Changes(_ context.Context, _, since string, _ []string, send func(api.Change) error) (err error) {
	var id int
	_, _ = fmt.Sscan(since, &id)
	for err == nil {
		id++
		err = send(api.Change{ID: fmt.Sprint(id), Type: "transaction", Data: []byte("{}")})
	}
	return err
}

func (*rotatingNode) Backfill(context.Context, string, string, []string) error { return api.ErrRefused }

// zeros is an endless reader that stands in for streamed result rows.
type zeros struct{}

func (zeros) Read(p []byte) (int, error) { return len(p), nil }

// The Do method is a fake SQL backend. It answers a request for streamed results (hrana.FormCursor) with
// endless rows. Otherwise the behavior depends on the request's baton, the handle of its transaction, and on
// its list of operations:
//   - The baton "slow" blocks the request.
//   - The baton "rotate" rotates the cluster token.
//   - A request with any operation counts as closing the transaction, and is reported on n.closed.
//   - A request with no operations leaves the transaction open and appends "+" to its baton.
func (n *rotatingNode) Do(ctx context.Context, q SQLRequest) (SQLAnswer, error) {
	p, err := q.Form.Read(q.Pipeline)
	switch {
	case err != nil:
		return SQLAnswer{}, err
	case q.Form == hrana.FormCursor:
		n.started <- "cursor"
		return SQLAnswer{Rows: io.NopCloser(zeros{})}, nil
	case p.Baton == "slow":
		return SQLAnswer{}, n.block(ctx, "statement")
	case p.Baton == "rotate":
		n.rotate("lsn1-rotated-meanwhile")
		return SQLAnswer{Body: []byte("{}")}, ctx.Err()
	case len(p.Requests) > 0:
		n.closed <- fmt.Sprint(q.Database, " ", q.Write, " ", p.Baton, " ", p.Requests[0].Type)
		return SQLAnswer{}, nil
	}
	return SQLAnswer{Body: []byte("{}"), Continued: p.Baton, Open: p.Baton + "+", OpenFor: time.Minute}, nil
}

func (n *rotatingNode) sql(c *api.Client, baton string) error {
	_, err := c.SQL(n.ctx, "app", fmt.Appendf(nil, `{"baton":%q}`, baton), "", 0)
	return err
}

func TestRevokedTokenEndsRequests(t *testing.T) {
	bookmark := walstream.Position{Epoch: 1, TXID: 1}.Bookmark()
	requests := map[string]func(*rotatingNode, *api.Client) error{
		"events": func(n *rotatingNode, c *api.Client) error {
			return c.Events(n.ctx, 0, func(events.Event) error { n.started <- ""; return nil })
		},
		"changes": func(n *rotatingNode, c *api.Client) error {
			var first sync.Once
			return c.Changes(n.ctx, "app", "", nil, func(api.Change) error { first.Do(func() { n.started <- "" }); return nil })
		},
		"wait": func(n *rotatingNode, c *api.Client) error {
			_, err := c.Wait(n.ctx, "app", bookmark, time.Hour)
			return err
		},
		"sync": func(n *rotatingNode, c *api.Client) error {
			_, err := c.Sync(n.ctx, "slow", time.Hour)
			return err
		},
		"sync connection": func(n *rotatingNode, c *api.Client) error {
			r := httptest.NewRequestWithContext(n.ctx, http.MethodPost, "http://"+c.Address+"/v1/databases/app/sync", nil)
			r.Header = http.Header{"Authorization": {"Bearer " + c.Token}, "Connection": {"Upgrade"}, "Upgrade": {httpwire.SyncProtocol}}
			resp, err := http.DefaultTransport.RoundTrip(r)
			if err != nil {
				return err
			}
			defer context.AfterFunc(n.ctx, func() { _ = resp.Body.Close() })()
			n.started <- ""
			_, err = resp.Body.Read(make([]byte, 1))
			return errors.Join(err, resp.Body.Close())
		},
		"once": func(n *rotatingNode, c *api.Client) error {
			return c.Once(n.ctx, api.Once{ID: "waiting", Digest: "d"}, func(api.OnceStep) error { return nil })
		},
		"statement": func(n *rotatingNode, c *api.Client) error { return n.sql(c, "slow") },
		"cursor": func(n *rotatingNode, c *api.Client) error {
			rows, _, err := c.OpenSQL(n.ctx, api.SQLCall{Database: "app", Body: []byte("{}"), Cursor: true})
			if err != nil {
				return err
			}
			defer rows.Close()
			_, err = io.Copy(io.Discard, rows)
			return err
		},
	}
	const ownToken = "lsh1-a-token-of-this-node"
	own := Tokens{Admin: []string{ownToken}, Read: []string{readToken},
		SQL: SQLTokens{{token: digests([]string{ownToken})[0],
			rules: []sqlRule{{pattern: "*", write: true}, {pattern: "app", changes: true}}}}}
	for name, send := range requests {
		for how, token := range map[string]string{"rotated": testToken, "removed": ownToken} {
			t.Run(name+" "+how, func(t *testing.T) {
				n := newRotatingNode(t, 0)
				n.server.cfg.Access.Set(own)
				ended := make(chan string, 1)
				go func() { ended <- fmt.Sprint(send(n, &api.Client{Address: n.address, Token: token})) }()
				n.next(n.started)
				if token == testToken {
					n.rotate("lsn1-next")
				} else {
					n.server.cfg.Access.Set(Tokens{Read: []string{readToken}})
				}
				if got := n.next(ended); got == "<nil>" || n.ctx.Err() != nil {
					t.Errorf("the request ended with %s", got)
				}
			})
		}
	}
}

func TestRevocationSparesOtherTokens(t *testing.T) {
	n := newRotatingNode(t, 0)
	enough := errors.New("enough")
	err := (&api.Client{Address: n.address, Token: readToken}).Events(n.ctx, 0, func(e events.Event) error {
		if e.Type == events.Stopped {
			return enough
		}
		n.rotate("lsn1-next")
		n.server.cfg.Access.Set(Tokens{Read: []string{"lsh1-one-more-reader", readToken}})
		n.server.cfg.Events.Add(events.Event{Type: events.Stopped})
		return nil
	})
	if err != enough {
		t.Errorf("the stream of a token that is still valid ended with %v", err)
	}
}

// Rotating the cluster token rolls back an SQL transaction that was opened with the old token. Each response
// gives the transaction a new handle, called a baton, so the rollback must use the latest one.
func TestRevokedTokenRollsBackTransaction(t *testing.T) {
	n := newRotatingNode(t, 0)
	c := &api.Client{Address: n.address, Token: testToken}
	if err := errors.Join(n.sql(c, "t"), n.sql(c, "t+")); err != nil {
		t.Fatal(err)
	}
	watched := 0
	for range n.server.transactions.Range {
		watched++
	}
	if watched != 1 {
		t.Errorf("%d batons of one transaction are watched", watched)
	}
	n.rotate("lsn1-next")
	if got, want := n.next(n.closed), "app true t++ close"; got != want {
		t.Errorf("the worker received %q, want %q", got, want)
	}
}

func TestTokenFileFollowsRotation(t *testing.T) {
	n := newRotatingNode(t, time.Hour)
	c := &api.Client{Address: n.address, Token: testToken, TokenFile: n.file}
	syncer := c.Syncer("app", time.Minute)
	defer syncer.Close()
	for i := range 3 {
		if _, err := syncer.Sync(n.ctx); err != nil {
			t.Errorf("sync after %d rotations: %v", i, err)
		}
		n.rotate(fmt.Sprint("lsn1-sync-", i))
	}
	if err := n.sql(c, "rotate"); err != nil {
		t.Errorf("a statement during a rotation: %v", err)
	}

	// The request must succeed even if the token is rotated after the client has read its token file but before
	// the server checks the token.
	var once sync.Once
	racing := &api.Client{Address: n.address, TokenFile: n.file, HTTP: &http.Client{Transport: roundTripFunc(
		func(r *http.Request) (*http.Response, error) {
			once.Do(func() { n.rotate("lsn1-raced") })
			return (&http.Transport{DisableKeepAlives: true}).RoundTrip(r)
		})}}
	if err := n.sql(racing, "t"); err != nil {
		t.Errorf("a statement that was sent with the retired token: %v", err)
	}

	enough, seen := errors.New("enough"), 0
	err := c.Events(n.ctx, 0, func(e events.Event) error {
		if seen++; e.ID != uint64(seen) {
			t.Errorf("event %d has ID %d", seen, e.ID)
		}
		if seen == 3 {
			return enough
		}
		n.rotate(fmt.Sprint("lsn1-events-", seen))
		n.server.cfg.Events.Add(events.Event{Type: events.Role})
		return nil
	})
	if err != enough {
		t.Errorf("the event stream ended after %d events: %v", seen, err)
	}
}

type roundTripFunc func(*http.Request) (*http.Response, error)

func (f roundTripFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func TestChangesResumeAfterRotation(t *testing.T) {
	n := newRotatingNode(t, 0)
	connections, seen, enough := 0, 0, errors.New("enough")
	c := &api.Client{Address: n.address, TokenFile: n.file, HTTP: &http.Client{Transport: roundTripFunc(
		func(r *http.Request) (*http.Response, error) {
			connections++
			return (&http.Transport{DisableKeepAlives: true}).RoundTrip(r)
		})}}
	err := c.Changes(n.ctx, "app", "", nil, func(change api.Change) error {
		if seen++; change.ID != fmt.Sprint(seen) {
			return fmt.Errorf("change %d has ID %s", seen, change.ID)
		}
		if seen == 1 {
			n.rotate("lsn1-next")
		}
		if connections > 1 {
			return enough
		}
		return nil
	})
	if err != enough {
		t.Errorf("the stream ended with %v", err)
	}
}

// Rotating the token must not abort a run-once command, such as a migration, that is already running.
func TestRunningOnceOutlivesItsToken(t *testing.T) {
	n := newRotatingNode(t, 0)
	c := &api.Client{Address: n.address, Token: testToken, TokenFile: n.file}
	err := c.Once(n.ctx, api.Once{ID: "run", Digest: "d"}, func(step api.OnceStep) error {
		if step.Step != api.OnceRun {
			return nil
		}
		for range n.server.cfg.Access.active.Range {
			t.Error("a rotation would cancel the running command")
		}
		n.rotate("lsn1-next")
		_, err := c.EndOnce(n.ctx, api.OnceEnd{ID: "run", Attempt: step.Attempt}, time.Minute)
		return errors.Join(errors.New("reported"), err)
	})
	if got := fmt.Sprint(err); !strings.HasSuffix(got, "reported") {
		t.Error(got)
	}
}
