package api

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/lsnode/lsnode/internal/core/httpwire"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/budget"
	"github.com/lsnode/lsnode/node/api/hrana"
)

// SQLCall is a request for [Client.OpenSQL].
type SQLCall struct {
	Database string
	Body     []byte        // a Hrana pipeline or cursor request, as JSON
	Cursor   bool          // true if Body is a cursor request instead of a pipeline
	Commit   string        // what a commit waits for: "majority" (the default), "archive" or "no"
	Time     time.Duration // time limit of a transaction; 0 selects the node's default
	// Bookmark, if set, identifies a commit that the request's reads must see.
	Bookmark string
}

// OpenSQL is like [Client.SQL] but returns the response as a stream without a size limit. The caller must close
// the stream. OpenSQL also returns a bookmark, a string that identifies the latest commit that the results
// reflect. The bookmark is "" if the node reports none.
func (c *Client) OpenSQL(ctx context.Context, call SQLCall) (response io.ReadCloser, bookmark string, err error) {
	resp, err := c.sendSQL(ctx, call)
	if err != nil {
		return nil, "", err
	}
	if resp.StatusCode != http.StatusOK {
		return nil, "", c.readResponse(resp, nil)
	}
	return resp.Body, resp.Header.Get(httpwire.HeaderBookmark), nil
}

// busyPatience is how long a client retries a large request for which the node has no memory.
const busyPatience = 30 * time.Second

// sendSQL sends a request, and repeats a large one while the node is busy. That is safe, because status 503 means that
// nothing was run.
func (c *Client) sendSQL(ctx context.Context, call SQLCall) (*http.Response, error) {
	var retry backoff.Backoff
	for end := time.Now().Add(busyPatience); ; {
		resp, err := c.sendRequest(ctx, call.request())
		if err != nil || resp.StatusCode != http.StatusServiceUnavailable || len(call.Body) <= budget.Free {
			return resp, err
		}
		var refusal json.RawMessage
		var reason struct{ Code string }
		busy := json.NewDecoder(io.LimitReader(resp.Body, maxResponse)).Decode(&refusal) == nil &&
			json.Unmarshal(refusal, &reason) == nil && reason.Code == hrana.Busy
		resp.Body.Close()
		if !busy || time.Now().After(end) || !retry.Wait(ctx) {
			return nil, responseError(c.Address, resp.StatusCode, refusal)
		}
	}
}

func (call SQLCall) request() request {
	h := http.Header{httpwire.HeaderCommit: {call.Commit}}
	if call.Time > 0 {
		h.Set(httpwire.HeaderTime, call.Time.String())
	}
	if call.Bookmark != "" {
		h.Set(httpwire.HeaderBookmark, call.Bookmark)
	}
	endpoint := "/v3/pipeline"
	if call.Cursor {
		endpoint = "/v3/cursor"
	}
	return request{method: http.MethodPost, path: "/db/" + url.PathEscape(call.Database) + endpoint, body: call.Body, header: h}
}
