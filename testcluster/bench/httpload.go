package main

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// httpLoad is a set of POST requests that clients send over persistent connections. The requests are
// formatted in advance, so that the clients leave most of the CPU to the servers.
type httpLoad struct {
	address string
	path    string
	token   string // bearer token, if the server needs one
	bodies  []string
	want    string // text that every response must contain
}

// run sends randomly chosen requests over the given number of connections, each with one request in flight,
// for duration d. It returns the successful requests per second, and fails if any request fails.
func (l httpLoad) run(ctx context.Context, connections int, d time.Duration) (float64, error) {
	requests := make([][]byte, len(l.bodies))
	for i, body := range l.bodies {
		requests[i] = l.format(body)
	}
	return l.repeat(ctx, connections, d, func(c *loadConn) error { return c.roundTrip(requests[rand.IntN(len(requests))]) })
}

// repeat is like run, but calls send for each request. Each connection has its own goroutine.
func (l httpLoad) repeat(ctx context.Context, connections int, d time.Duration, send func(*loadConn) error) (float64, error) {
	var count atomic.Int64
	group, ctx := errgroup.WithContext(ctx)
	start := time.Now()
	for range connections {
		group.Go(func() error {
			c, err := l.dial(ctx, start.Add(d+time.Minute))
			if err != nil {
				return err
			}
			defer c.Close()
			for ; time.Since(start) < d && ctx.Err() == nil; count.Add(1) {
				if err := send(c); err != nil {
					return err
				}
			}
			return ctx.Err()
		})
	}
	err := group.Wait()
	return float64(count.Load()) / time.Since(start).Seconds(), err
}

// sendAll sends each request once, in order.
func (l httpLoad) sendAll(ctx context.Context) error {
	c, err := l.dial(ctx, time.Now().Add(time.Minute))
	if err != nil {
		return err
	}
	defer c.Close()
	for _, body := range l.bodies {
		if err := c.roundTrip(l.format(body)); err != nil {
			return err
		}
	}
	return nil
}

func (l httpLoad) format(body string) []byte {
	b := fmt.Appendf(nil, "POST %s HTTP/1.1\r\nHost: %s\r\nContent-Type: application/json\r\n", l.path, l.address)
	if l.token != "" {
		b = fmt.Appendf(b, "Authorization: Bearer %s\r\n", l.token)
	}
	return fmt.Appendf(b, "Content-Length: %d\r\n\r\n%s", len(body), body)
}

// loadConn is one connection of an httpLoad.
type loadConn struct {
	net.Conn
	in   *bufio.Reader
	body bytes.Buffer // body of the latest response
	want []byte
}

func (l httpLoad) dial(ctx context.Context, deadline time.Time) (*loadConn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", l.address)
	if err != nil {
		return nil, err
	}
	_ = conn.SetDeadline(deadline) // fails only on a closed connection
	return &loadConn{Conn: conn, in: bufio.NewReader(conn), want: []byte(l.want)}, nil
}

// roundTrip sends a request and checks its response. It inspects the body as well as the status, because both
// lsnode and rqlite report SQL errors with status 200.
func (c *loadConn) roundTrip(request []byte) error {
	if _, err := c.Write(request); err != nil {
		return err
	}
	resp, err := http.ReadResponse(c.in, nil)
	if err != nil {
		return fmt.Errorf("read response from %s: %w", c.RemoteAddr(), err)
	}
	defer resp.Body.Close()
	c.body.Reset()
	if _, err := io.Copy(&c.body, resp.Body); err != nil {
		return fmt.Errorf("read response from %s: %w", c.RemoteAddr(), err)
	}
	if body := c.body.Bytes(); resp.StatusCode != http.StatusOK || bytes.Contains(body, []byte(`"error"`)) || !bytes.Contains(body, c.want) {
		return fmt.Errorf("unexpected response from %s: %s: %.300s", c.RemoteAddr(), resp.Status, body)
	}
	return nil
}
