package api

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"time"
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
	h := http.Header{headerCommit: {call.Commit}}
	if call.Time > 0 {
		h.Set(headerTime, call.Time.String())
	}
	if call.Bookmark != "" {
		h.Set(headerBookmark, call.Bookmark)
	}
	endpoint := "/v3/pipeline"
	if call.Cursor {
		endpoint = "/v3/cursor"
	}
	resp, err := c.open(ctx, request{method: http.MethodPost, path: "/db/" + url.PathEscape(call.Database) + endpoint,
		body: call.Body, header: h})
	if err != nil {
		return nil, "", err
	}
	return resp.Body, resp.Header.Get(headerBookmark), nil
}
