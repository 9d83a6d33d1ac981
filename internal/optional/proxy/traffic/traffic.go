// Package traffic counts what a proxy's requests of the last few minutes have got, for the status.
//
// A request costs one atomic addition. The counters only grow, and the first request of each interval saves their values.
// The recent counts are the difference from the oldest such snapshot, so an idle proxy needs no timer.
package traffic

import (
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// Period is the time that [Window.Recent] covers.
	Period = 5 * time.Minute
	// interval is the time between snapshots, and so the precision of Period.
	interval = 5 * time.Second
)

// Result is what has happened to a request.
type Result int

// A request has at most one of the first three results. It may be Held before that.
const (
	Succeeded   Result = iota // an application has responded with a status below 500
	ServerError               // an application has responded with a 5xx status
	Failed                    // the proxy has responded with a 5xx status of its own
	Held                      // the request has had to wait for an application
	results
)

// OfStatus returns the result of an application's response.
func OfStatus(status int) Result {
	if status >= http.StatusInternalServerError {
		return ServerError
	}
	return Succeeded
}

// Counts holds the number of requests with each [Result].
type Counts [results]int64

// Since returns the requests that an earlier value of the same totals lacks.
func (c Counts) Since(earlier Counts) Counts {
	for r := range c {
		c[r] -= earlier[r]
	}
	return c
}

// Responses returns the number of requests to which an application has responded.
func (c Counts) Responses() int64 { return c[Succeeded] + c[ServerError] }

// Proxy holds the counts of one proxy. The zero value is ready.
type Proxy struct {
	Clients Window // its clients' requests, whichever node has served them
	Local   Window // the local application's responses, also to other nodes' clients
}

// Window counts requests. The zero value is ready, and it is safe for concurrent use.
type Window struct {
	totals [results]atomic.Int64
	due    atomic.Pointer[time.Time] // when the next snapshot is due, or nil before the first

	mu        sync.Mutex
	snapshots []snapshot // the oldest first; guarded by mu
}

type snapshot struct {
	at     time.Time
	totals Counts
}

// Add counts one request. The caller passes the time, because it usually has read the clock already.
func (w *Window) Add(r Result, now time.Time) {
	if w.isDue(now) {
		w.save(now)
	}
	w.totals[r].Add(1)
}

func (w *Window) isDue(now time.Time) bool {
	due := w.due.Load()
	return due == nil || !now.Before(*due)
}

// save takes a snapshot, unless a concurrent request has just done so.
func (w *Window) save(now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.isDue(now) {
		w.expireLocked(now)
		w.snapshots = append(w.snapshots, snapshot{now, w.Totals()})
		w.due.Store(new(now.Add(interval)))
	}
}

func (w *Window) expireLocked(now time.Time) {
	w.snapshots = slices.DeleteFunc(w.snapshots, func(s snapshot) bool { return now.Sub(s.at) > Period })
}

// Totals returns the counts of all requests so far.
func (w *Window) Totals() (c Counts) {
	for r := range c {
		c[r] = w.totals[r].Load()
	}
	return c
}

// Recent returns the counts of the last [Period].
func (w *Window) Recent(now time.Time) Counts {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.expireLocked(now); len(w.snapshots) == 0 {
		return Counts{}
	}
	return w.Totals().Since(w.snapshots[0].totals)
}
