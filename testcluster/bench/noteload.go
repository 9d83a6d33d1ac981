package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"
)

// notesPath returns the path of a page with an author's newest notes. The author also posts to that path.
func notesPath(author int, page string) string { return fmt.Sprintf("/notes/%d/%s", author, page) }

// noteLoad is one measurement of the site of notes.py. Each visitor is an author, sends one request after another, and
// checks that each page shows its own last note. The methods that visitors call are safe for concurrent use.
type noteLoad struct {
	page       string // a key of PAGES in notes.py
	writeEvery int    // of all visitors' requests, every writeEvery-th is a write; a random choice would only add noise
	// The measurement covers the window from begin to end. Visitors start earlier, to fill the servers' queues.
	begin, end time.Time

	mu        sync.Mutex
	started   int                // guarded by mu
	completed float64            // requests in the window; guarded by mu
	reads     map[string]float64 // those that are reads, by the host that served them; guarded by mu
}

// newNoteLoad returns a load whose window opens after warmUp.
func newNoteLoad(page string, writePercent int, warmUp, length time.Duration) *noteLoad {
	begin := time.Now().Add(warmUp)
	return &noteLoad{page: page, writeEvery: 100 / writePercent, begin: begin, end: begin.Add(length), reads: map[string]float64{}}
}

// run lets the visitors browse until the window has closed. It returns the first failed request or outdated page.
func (l *noteLoad) run(ctx context.Context, visitors []browser) error {
	ctx, cancelTimeout := context.WithDeadline(ctx, l.end.Add(time.Minute))
	defer cancelTimeout()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var running sync.WaitGroup
	for author, b := range visitors {
		running.Go(func() {
			defer b.client.CloseIdleConnections()
			if err := l.visit(ctx, b, author); err != nil {
				fail(fmt.Errorf("visitor %d: %w", author, err))
			}
		})
	}
	running.Wait()
	return context.Cause(ctx)
}

// visit sends one visitor's requests.
func (l *noteLoad) visit(ctx context.Context, b browser, author int) error {
	var lastNote string
	for began := time.Now(); began.Before(l.end); began = time.Now() {
		method := l.nextMethod()
		text, err := b.text(ctx, method, notesPath(author, l.page))
		if err != nil {
			return err
		}
		if method == http.MethodPost {
			lastNote = text
			l.record(began, "")
			continue
		}
		host, _, _ := strings.Cut(strings.TrimPrefix(text, "<h1>"), "</h1>")
		if lastNote != "" && !strings.Contains(text, `id="note-`+lastNote+`"`) {
			return fmt.Errorf("the page from %s lacks note %s, which this visitor has written", host, lastNote)
		}
		l.record(began, host)
	}
	return nil
}

// nextMethod returns the method of the next request.
func (l *noteLoad) nextMethod() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.started++; l.started%l.writeEvery == 0 {
		return http.MethodPost
	}
	return http.MethodGet
}

// record counts a request that has just completed. readFrom is the host that served a read, or "" for a write.
//
// A request counts with the part of its duration that lies in the window. Few slow pages fit into one window, so counting
// only whole requests would make the rate depend on those at its edges.
func (l *noteLoad) record(began time.Time, readFrom string) {
	took := time.Since(began)
	inside := min(took, l.end.Sub(began)) - max(0, l.begin.Sub(began))
	if inside <= 0 {
		return
	}
	share := float64(inside) / float64(took)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.completed += share
	if readFrom != "" {
		l.reads[readFrom] += share
	}
}

// rate returns the requests per second. Call it after run.
func (l *noteLoad) rate() float64 { return l.completed / l.end.Sub(l.begin).Seconds() }

// readPercent returns the percentage of the reads that a host has served. Call it after run.
func (l *noteLoad) readPercent(host string) float64 {
	if l.reads[host] == 0 {
		return 0
	}
	var all float64
	for _, reads := range l.reads {
		all += reads
	}
	return 100 * l.reads[host] / all
}

// text sends a request, and returns the whole body of its response.
func (b browser) text(ctx context.Context, method, path string) (string, error) {
	body, err := b.open(ctx, method, path)
	if err != nil {
		return "", err
	}
	defer body.Close()
	text, err := io.ReadAll(body)
	return string(text), err
}
