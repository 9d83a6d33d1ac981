package worker

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// runFunc is a Handler that only runs pipelines.
type runFunc func(ctx context.Context, t Task, pipeline []byte, w Responder)

func (f runFunc) Run(ctx context.Context, t Task, pipeline []byte, w Responder) {
	f(ctx, t, pipeline, w)
}
func (runFunc) Drain(context.Context) {}
func (runFunc) Forget(string)         {}

// connect returns a client that is served by h in this process.
func connect(t *testing.T, h runFunc) *client {
	near, far := net.Pipe()
	go func() { _ = Serve(far, h) }()
	c := newClient(near)
	t.Cleanup(c.close)
	return c
}

func (c *client) run(ctx context.Context, t Task, pipeline []byte) (Response, error) {
	return c.register(ctx).do(frame{kind: kindRun, prefix: t.encode(), data: pipeline})
}

// Concurrent responses of any length arrive intact, whether they are sent whole or written as rows.
func TestResponsesArriveIntact(t *testing.T) {
	task := Task{Node: "n", Path: "/p", Primary: true, Open: true, Form: "f", Time: 1, Limits: Limits{Idle: 2, Time: time.Hour, Memory: 4}}
	c := connect(t, func(_ context.Context, got Task, pipeline []byte, w Responder) {
		rows := got.Write
		if got.Arrival == 0 {
			t.Error("the task has no arrival number")
		}
		if got.Write, got.Arrival = false, 0; got != task {
			t.Errorf("got task %+v", got)
		}
		if !rows {
			w.Send(http.StatusOK, true, pipeline)
			return
		}
		_, _ = w.Write(pipeline[:len(pipeline)/3])
		_, _ = w.Write(pipeline[len(pipeline)/3:])
		w.End()
	})
	var calls sync.WaitGroup
	for _, size := range []int{0, 1, firstChunk, MaxChunk - 1, MaxChunk, MaxChunk + 1, 2 * MaxChunk, 1 << 20} {
		for _, rows := range []bool{false, true} {
			calls.Go(func() {
				var body []byte
				for i := size; len(body) < size; i++ {
					body = strconv.AppendInt(body, int64(i), 10)
				}
				body, task := body[:size], task
				task.Write = rows
				r, err := c.run(t.Context(), task, body)
				if r.Rows != nil {
					r.Body, err = io.ReadAll(r.Rows)
				}
				want := Head{Status: http.StatusOK, Commits: true, Length: size}
				if rows {
					want = cursorHead
				}
				if err != nil || r.Head != want || !bytes.Equal(r.Body, body) {
					t.Errorf("%d bytes, rows %v: got %+v with %d bytes, %v", size, rows, r.Head, len(r.Body), err)
				}
			})
		}
	}
	if calls.Wait(); c.inFlight() != 0 {
		t.Errorf("%d calls remain", c.inFlight())
	}
}

// If the node does not read a response, the handler's writes block after a few chunks, but other calls
// proceed. Closing the response stops the handler.
func TestUnreadResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var written, ended atomic.Int64
		c := connect(t, func(_ context.Context, task Task, _ []byte, w Responder) {
			if !task.Write {
				w.Send(http.StatusOK, false, nil)
				return
			}
			defer ended.Add(1)
			for range 10_000 {
				if _, err := w.Write(make([]byte, 1000)); err != nil {
					return
				}
				written.Add(1000)
			}
		})
		r, err := c.run(t.Context(), Task{Write: true}, nil)
		if err != nil {
			t.Fatal(err)
		}
		if synctest.Wait(); written.Load() > (window+1)*MaxChunk {
			t.Errorf("the worker wrote %d unread bytes", written.Load())
		}
		if _, err := c.run(t.Context(), Task{}, nil); err != nil {
			t.Error(err)
		}
		_ = r.Rows.Close()
		if synctest.Wait(); ended.Load() != 1 {
			t.Error("Close did not stop the worker's writes")
		}
	})
}

// If the connection closes in the middle of a response, reading fails with errDisconnected rather than
// io.EOF. A later request gets ErrUnavailable.
func TestTruncatedResponse(t *testing.T) {
	c := connect(t, func(_ context.Context, _ Task, _ []byte, w Responder) {
		w.Send(http.StatusOK, false, make([]byte, 1<<20))
	})
	r, err := c.run(t.Context(), Task{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	c.close()
	if _, err := io.ReadAll(r.Rows); !errors.Is(err, errDisconnected) {
		t.Errorf("got %v", err)
	}
	if _, err := c.run(t.Context(), Task{}, nil); !errors.Is(err, ErrUnavailable) {
		t.Errorf("a request that was not sent: got %v", err)
	}
}
