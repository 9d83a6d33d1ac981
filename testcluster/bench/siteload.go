package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/sys/backoff"
)

// visitPause is the pause between a browser's requests.
const visitPause = 20 * time.Millisecond

// browser is an HTTP client with its own connection and cookies.
type browser struct {
	client *http.Client
	url    string
}

func newBrowser(dial func(ctx context.Context, network, address string) (net.Conn, error), address string) browser {
	jar, _ := cookiejar.New(nil) // never fails
	return browser{&http.Client{Jar: jar, Transport: &http.Transport{DialContext: dial}}, "http://" + address}
}

// open sends a request and returns the response's body. Any status but 200 is an error.
func (b browser) open(ctx context.Context, method, path string) (io.ReadCloser, error) {
	req, err := http.NewRequestWithContext(ctx, method, b.url+path, nil)
	if err != nil {
		return nil, err
	}
	resp, err := b.client.Do(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		defer resp.Body.Close()
		text, _ := io.ReadAll(resp.Body) // the status alone is enough
		return nil, fmt.Errorf("%s %s: %s: %.100s", method, path, resp.Status, strings.Join(strings.Fields(string(text)), " "))
	}
	return resp.Body, nil
}

// send requests the front page and reads the whole response.
func (b browser) send(ctx context.Context, method string) error {
	body, err := b.open(ctx, method, "/")
	if err != nil {
		return err
	}
	defer body.Close()
	_, err = io.Copy(io.Discard, body)
	return err
}

// waits summarizes what browsers have experienced. A wait lasts from a request's first attempt until an attempt
// succeeds, so that failing fast does not shorten it.
type waits struct {
	write, read time.Duration // the longest waits
	failed      int           // attempts that failed
	lastError   error
}

// String formats the waits for the log.
func (w waits) String() string {
	text := fmt.Sprintf("write %v, read %v, %d failed", w.write.Round(time.Millisecond), w.read.Round(time.Millisecond), w.failed)
	if w.lastError != nil {
		text += fmt.Sprintf("; last: %v", w.lastError)
	}
	return text
}

// siteLoad is a set of browsers that run in the background.
type siteLoad struct {
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu        sync.Mutex
	waits     waits       // guarded by mu
	succeeded []time.Time // when each browser's last successful attempt began; guarded by mu
}

func newSiteLoad(ctx context.Context) *siteLoad {
	l := new(siteLoad)
	l.ctx, l.cancel = context.WithCancel(ctx)
	return l
}

func (l *siteLoad) stop() {
	l.cancel()
	l.running.Wait()
}

// openStream opens an event stream, and then keeps it open by reconnecting. The end of a stream is
// not a failure.
func (l *siteLoad) openStream(b browser) error {
	body, err := b.open(l.ctx, "GET", "/events")
	if err != nil {
		return err
	}
	l.running.Go(func() {
		defer b.client.CloseIdleConnections()
		for {
			if err == nil {
				_, _ = io.Copy(io.Discard, body)
				_ = body.Close()
			}
			if !backoff.Sleep(l.ctx, 250*time.Millisecond) {
				return
			}
			body, err = b.open(l.ctx, "GET", "/events")
		}
	})
	return nil
}

// repeat lets a browser send one request after another.
func (l *siteLoad) repeat(b browser, method string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	i, longest := len(l.succeeded), &l.waits.read
	if l.succeeded = append(l.succeeded, time.Time{}); method != "GET" {
		longest = &l.waits.write
	}
	l.running.Go(func() {
		defer b.client.CloseIdleConnections()
		var first time.Time // when the current request was first attempted
		for backoff.Sleep(l.ctx, visitPause) {
			began := time.Now()
			if first.IsZero() {
				first = began
			}
			err := b.send(l.ctx, method)
			l.mu.Lock()
			if err == nil {
				*longest, l.succeeded[i], first = max(*longest, time.Since(first)), began, time.Time{}
			} else if l.ctx.Err() == nil {
				l.waits.failed, l.waits.lastError = l.waits.failed+1, err
			}
			l.mu.Unlock()
		}
	})
}

// awaitSuccess waits until each browser has succeeded with an attempt that began after the call. Every earlier wait
// has then been recorded.
func (l *siteLoad) awaitSuccess() error {
	for now := time.Now(); ; {
		expired := !backoff.Sleep(l.ctx, visitPause)
		l.mu.Lock()
		pending, w := slices.ContainsFunc(l.succeeded, now.After), l.waits
		l.mu.Unlock()
		if !pending {
			return nil
		}
		if expired {
			return fmt.Errorf("wait for all browsers to succeed: %w; so far: %v", l.ctx.Err(), w)
		}
	}
}

// take returns the waits since the last call.
func (l *siteLoad) take() (w waits) {
	l.mu.Lock()
	defer l.mu.Unlock()
	w, l.waits = l.waits, waits{}
	return w
}
