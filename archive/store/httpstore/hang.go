package httpstore

import (
	"fmt"
	"net/http"
	"time"

	"github.com/lsnode/lsnode/archive/store"
)

const (
	// hangTimeout is how long a request may go without progress before it is retried, unless the store is slow.
	hangTimeout = 15 * time.Second
	// slowFor is how long a store counts as slow after it has shown that it is.
	slowFor = 10 * time.Minute
)

func (c *Client) noteSlow() { c.slowAt.Store(new(time.Now())) }

// patience returns how long r may go without progress. Completing a multipart upload can take long, and the caller may
// create an object again after deleting it, so neither request is repeated while it may still be running.
func (c *Client) patience(r *http.Request) time.Duration {
	if at := c.slowAt.Load(); at != nil && time.Since(*at) < slowFor || c.Kind(r) == store.KindDelete ||
		r.Method == http.MethodPost && r.URL.Query().Has("uploadId") {
		return c.Timeout
	}
	return min(c.Timeout, hangTimeout)
}

// send sends r and waits for the response's header. It abandons a request that hangs, so that the SDK can retry it.
//
// A hang looks like a slow server, or like a slow link that is draining a socket buffer. An abandoned request therefore
// stays open until Client.Timeout. If it makes progress after all, the next attempts get that much time.
func (e *exchange) send(r *http.Request) (*http.Response, error) {
	type result struct {
		resp *http.Response
		err  error
	}
	done := make(chan result)
	go func() {
		resp, err := e.client.Next.Do(r)
		select {
		case done <- result{resp, err}:
		case <-e.abandoned:
			if err == nil {
				e.client.noteSlow()
				resp.Body.Close()
			}
			e.finish(errStalled)
		}
	}()
	for {
		select {
		case got := <-done:
			return got.resp, got.err
		case <-e.hang.C:
			if limit := e.client.patience(r); limit < e.client.Timeout {
				e.client.retireConnections()
				close(e.abandoned)
				return nil, fmt.Errorf("%w (%v)", errStalled, limit)
			}
		}
	}
}

func (e *exchange) isAbandoned() bool {
	select {
	case <-e.abandoned:
		return true
	default:
		return false
	}
}
