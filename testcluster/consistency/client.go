package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/consistency/model"
)

// A patient client waits for lsnode's own errors. An impatient one disconnects while its request may still run.
const (
	patient   = 35 * time.Second
	impatient = 1500 * time.Millisecond
)

const bookmarkHeader = "Lsnode-Bookmark"

// now returns the time on the clock that the rig uses for its record of the faults.
func now() time.Duration { return time.Duration(app.Clock()) }

// client performs one workload's operations, one at a time. It connects from inside each node's network namespace, so
// it also reaches a node that is cut off from the others.
type client struct {
	round    *round
	workload *workload
	id       int
	timeout  time.Duration // for each request

	lastResult string // the value that the next swap expects
	bookmark   string
	baton      *string
	cookies    http.CookieJar
}

func (r *round) newClient(w *workload, id int, timeout time.Duration) *client {
	c := &client{round: r, workload: w, id: id, timeout: timeout}
	if w.carries == byCookies {
		c.cookies, _ = cookiejar.New(nil) // never fails
	}
	return c
}

// write performs and records the workload's first kind of write.
func (c *client) write(ctx context.Context, n *testcluster.Node) {
	c.do(ctx, n, c.workload.kinds[0], c.workload.perform)
}

// read performs and records a read.
func (c *client) read(ctx context.Context, n *testcluster.Node) {
	c.do(ctx, n, model.Read, c.workload.perform)
}

// do performs and records one operation.
func (c *client) do(ctx context.Context, n *testcluster.Node, kind model.Kind, perform method) {
	o := c.round.record.begin(c.workload, kind)
	o.Client, o.Node, o.Session = c.id, n.Name, fmt.Sprint("client", c.id)
	if kind == model.Swap {
		o.Old = cmp.Or(c.lastResult, "none")
	}
	process := n.PID()
	o.Call = now()
	perform(c, ctx, n, o)
	o.Return = now()
	if c.workload.reads == model.OwnWrites {
		o.Session = fmt.Sprint(n.Name, "-process", process)
		if n.PID() != process { // either process may have responded, so the operation is a session of its own
			o.Session = fmt.Sprint(o.Session, "-client", c.id)
		}
	}
	if o.Outcome == model.OK {
		c.lastResult = o.Result
		c.round.record.succeeded.Add(1)
	}
}

// response is a complete HTTP response.
type response struct {
	status int
	header http.Header
	body   []byte
}

// send sends a request. Go's transport never repeats a POST that it has started to send.
func (c *client) send(ctx context.Context, n *testcluster.Node, verb, url string, header http.Header, body []byte) (response, error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, verb, "http://"+url, bytes.NewReader(body))
	if err != nil {
		return response{}, err
	}
	if header != nil {
		request.Header = header
	}
	if c.bookmark != "" {
		request.Header.Set(bookmarkHeader, c.bookmark)
	}
	r, err := (&http.Client{Transport: c.round.transports[n], Jar: c.cookies}).Do(request)
	if err != nil {
		return response{}, err
	}
	defer r.Body.Close()
	if c.workload.carries == byBookmark {
		c.bookmark = cmp.Or(r.Header.Get(bookmarkHeader), c.bookmark)
	}
	body, err = io.ReadAll(r.Body)
	return response{r.StatusCode, r.Header, body}, err
}

// unanswered returns the outcome of a request that got no complete response.
func unanswered(err error) (outcome model.Outcome, reason string) {
	if e, ok := errors.AsType[*net.OpError](err); ok && e.Op == "dial" {
		return model.Refused, "no connection"
	}
	return model.Unknown, "no response"
}

// firstRetry is short, so that the retry reaches an isolated primary before its lease expires.
const firstRetry = 200 * time.Millisecond

// retrying repeats an idempotent write after an error or a timeout, as the manual advises.
func retrying(perform method) method {
	return func(c *client, ctx context.Context, n *testcluster.Node, o *model.Op) {
		for _, timeout := range []time.Duration{firstRetry, firstRetry, time.Second, c.timeout} {
			attempt, cancel := context.WithTimeout(ctx, timeout)
			perform(c, attempt, n, o)
			cancel()
			if o.Outcome == model.OK {
				return
			}
		}
		o.Outcome = model.Unknown // the last error says nothing about the earlier attempts
	}
}

// sleep waits for a duration, or until ctx is done.
func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}
