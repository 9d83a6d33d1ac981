package api

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"time"
)

// maxAnswer bounds what a client reads of one answer.
const maxAnswer = 64 << 20

// Client asks one node. It is safe for concurrent use.
type Client struct {
	Address string       // of the node's endpoints, HOST:PORT
	Token   string       // the cluster's, or one of the node's; needed by what changes the cluster
	TLS     *tls.Config  // default: plain HTTP
	HTTP    *http.Client // default: one without proxy, over TLS as above; time is bounded by ctx
	// Reserve returns a token to ask again with where one is needed and Token is empty,
	// or none; default: there is none.
	Reserve func() string
	// TokenFile is read for every request, and its token replaces Token. The client therefore follows a
	// rotation: it repeats rejected requests and resumes streams. Token is used if the file cannot be read.
	TokenFile string
}

// Error is a node's answer that was not 200. With [errors.Is] it is the
// sentinel that its code stands for ([ErrLineLost], [ErrRefused]), and
// [context.DeadlineExceeded] for 504.
type Error struct {
	Code    int    // HTTP status
	Message string // what the node says
	// Unmade are the databases that no application has made yet, if the node is not ready for
	// want of them only.
	Unmade []string
}

// Error returns what the node says.
func (e *Error) Error() string { return e.Message }

// Is tells which sentinel the code stands for.
func (e *Error) Is(target error) bool {
	switch e.Code {
	case http.StatusGone:
		return target == ErrLineLost
	case http.StatusConflict:
		return target == ErrRefused
	case http.StatusGatewayTimeout:
		return target == context.DeadlineExceeded
	}
	return false
}

// Status returns what the node knows.
func (c *Client) Status(ctx context.Context) (Status, error) {
	return getAs[Status](ctx, c, "/v1/status", nil)
}

// Ready returns nil when the node serves every database, and an [*Error]
// otherwise.
func (c *Client) Ready(ctx context.Context) error {
	return c.do(ctx, http.MethodGet, "/readyz", nil)
}

// Wait returns once the database shows the bookmark's commit on that node.
// Errors: an [*Error] that is [ErrLineLost], or [context.DeadlineExceeded] when
// the timeout comes first.
func (c *Client) Wait(ctx context.Context, db, bookmark string, timeout time.Duration) (Reached, error) {
	query := url.Values{"bookmark": {bookmark}, "timeout": {timeout.String()}}
	return getAs[Reached](ctx, c, pathOf(db, "wait"), query)
}

// Sync returns once everything that was committed to the database before the
// call is durable on a majority. The node must be the primary. Errors: an
// [*Error], with code 504 when the timeout comes first.
func (c *Client) Sync(ctx context.Context, db string, timeout time.Duration) (Synced, error) {
	return postAs[Synced](ctx, c, pathOf(db, "sync"), within(timeout))
}

// SyncArchived is Sync that also waits until the archive has all of it. Errors: also one if the
// node is of a version that does not know this.
func (c *Client) SyncArchived(ctx context.Context, db string, timeout time.Duration) (Synced, error) {
	query := url.Values{"timeout": {timeout.String()}, "archived": {"true"}}
	synced, err := postAs[Synced](ctx, c, pathOf(db, "sync"), query)
	if err == nil && !synced.Archived {
		err = fmt.Errorf("sync %s: a majority has it, and the node at %s can't tell whether the archive has: it runs an earlier version of lsnode",
			db, c.Address)
	}
	return synced, err
}

// Verify compares what all nodes have of a database, on the primary. deep: each
// node reads every page from disk, and has repaired what is damaged.
func (c *Client) Verify(ctx context.Context, db string, deep bool, timeout time.Duration) (Verified, error) {
	query := within(timeout)
	if deep {
		query.Set("deep", "true")
	}
	return postAs[Verified](ctx, c, pathOf(db, "verify"), query)
}

// SQL runs a pipeline of libSQL's protocol, as JSON, and returns the answer to it. waits is what commits
// wait for: majority, archive or no. A transaction may take so long; 0: as the node has it.
func (c *Client) SQL(ctx context.Context, db string, pipeline []byte, waits string,
	transaction time.Duration) ([]byte, error) {
	h := http.Header{headerCommit: {waits}}
	if transaction > 0 {
		h.Set(headerTime, transaction.String())
	}
	return call[json.RawMessage](ctx, c,
		request{method: http.MethodPost, path: "/db/" + url.PathEscape(db) + "/v3/pipeline", body: pipeline, header: h})
}

// Switchover hands the primary's role to the named node, or to the best placed
// one, and returns once that is open for writing.
func (c *Client) Switchover(ctx context.Context, to string, timeout time.Duration) (Switched, error) {
	query := within(timeout)
	if to != "" {
		query.Set("to", to)
	}
	return postAs[Switched](ctx, c, "/v1/switchover", query)
}

// Leave takes the node out of its cluster and stops it.
func (c *Client) Leave(ctx context.Context, timeout time.Duration) error {
	return c.do(ctx, http.MethodPost, "/v1/leave", within(timeout))
}

// Remove takes another, dead node out of the cluster.
func (c *Client) Remove(ctx context.Context, node string, timeout time.Duration) error {
	return c.do(ctx, http.MethodPost, "/v1/remove", url.Values{"node": {node}, "timeout": {timeout.String()}})
}

// ForceRemove is Remove also of a node that is alive and votes.
func (c *Client) ForceRemove(ctx context.Context, node string, timeout time.Duration) error {
	query := url.Values{"node": {node}, "timeout": {timeout.String()}, "force": {"true"}}
	return c.do(ctx, http.MethodPost, "/v1/remove", query)
}

// request is what a node is asked.
type request struct {
	method, path string
	query        url.Values
	body         []byte
	upgrade      string // to which protocol; empty: none
	header       http.Header
}

// pathOf returns the path of an endpoint of a database.
func pathOf(db, endpoint string) string {
	return "/v1/databases/" + url.PathEscape(db) + "/" + endpoint
}

// within returns the query of a request that may take so long.
func within(timeout time.Duration) url.Values { return url.Values{"timeout": {timeout.String()}} }

func (c *Client) sendWith(ctx context.Context, token string, q request) (*http.Response, error) {
	u := url.URL{Scheme: "http", Host: c.Address}
	if c.TLS != nil {
		u.Scheme = "https"
	}
	r, err := http.NewRequestWithContext(ctx, q.method, u.String(), bytes.NewReader(q.body))
	if err != nil {
		return nil, fmt.Errorf("ask node at %s: %w", c.Address, err)
	}
	if r.URL, err = r.URL.Parse(q.path); err != nil {
		return nil, fmt.Errorf("ask node at %s: %w", c.Address, err)
	}
	r.URL.RawQuery = q.query.Encode()
	maps.Copy(r.Header, q.header)
	if q.upgrade != "" {
		r.Header.Set("Connection", "Upgrade")
		r.Header.Set("Upgrade", q.upgrade)
	}
	if token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	client := c.HTTP
	if client == nil {
		client = &http.Client{
			Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: c.TLS},
			// No node redirects: who does wants to know the token.
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		}
	}
	resp, err := client.Do(r)
	if err != nil {
		if u, ok := errors.AsType[*url.Error](err); ok { // its text repeats the whole address with the query
			err = u.Err
		}
		return nil, fmt.Errorf("ask node at %s: %w", c.Address, err)
	}
	return resp, nil
}

// open is sendRequest to which every answer but 200 is an error.
func (c *Client) open(ctx context.Context, q request) (*http.Response, error) {
	resp, err := c.sendRequest(ctx, q)
	if err == nil && resp.StatusCode != http.StatusOK {
		return nil, c.answer(resp, nil)
	}
	return resp, err
}

// do sends a request of whose answer only the code matters.
func (c *Client) do(ctx context.Context, method, path string, query url.Values) error {
	resp, err := c.sendRequest(ctx, request{method: method, path: path, query: query})
	if err != nil {
		return err
	}
	return c.answer(resp, nil)
}

// call sends a request and decodes its answer.
func call[T any](ctx context.Context, c *Client, q request) (result T, err error) {
	resp, err := c.sendRequest(ctx, q)
	if err == nil {
		err = c.answer(resp, &result)
	}
	return result, err
}

func getAs[T any](ctx context.Context, c *Client, path string, query url.Values) (T, error) {
	return call[T](ctx, c, request{method: http.MethodGet, path: path, query: query})
}

func postAs[T any](ctx context.Context, c *Client, path string, query url.Values) (T, error) {
	return call[T](ctx, c, request{method: http.MethodPost, path: path, query: query})
}

// answer decodes an answer into result, if that is not nil.
func (c *Client) answer(resp *http.Response, result any) error {
	defer resp.Body.Close() // only read from: nothing is lost
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer))
	if err != nil {
		return fmt.Errorf("read answer of node at %s: %w", c.Address, err)
	}
	return c.result(resp.StatusCode, body, result)
}

// result decodes what a node has answered into result, if that is not nil.
func (c *Client) result(code int, body []byte, result any) error {
	if code != http.StatusOK {
		return answerError(c.Address, code, body)
	}
	if result == nil {
		return nil
	}
	if err := json.Unmarshal(body, result); err != nil {
		return fmt.Errorf("read answer of node at %s: %w", c.Address, err)
	}
	return nil
}

// answerError reads an answer that is not 200. Something else than a node may
// have answered: then its words mean nothing to us.
func answerError(address string, code int, body []byte) error {
	var e errorBody
	if code == http.StatusBadRequest && bytes.Contains(body,
		[]byte("HTTP request to an HTTPS server")) { // says net/http itself
		return fmt.Errorf("ask node at %s: it speaks TLS only: name it as https://%s", address, address)
	}
	if json.Unmarshal(body, &e) != nil || e.Error == "" {
		return fmt.Errorf("ask node at %s: it answered %d %s without saying why: is it an lsnode?", address, code,
			http.StatusText(code))
	}
	return &Error{Code: code, Message: e.Error, Unmade: e.Unmade}
}
