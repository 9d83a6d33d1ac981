package events

import (
	"sync"
	"time"

	"github.com/lsnode/lsnode/walstream/nudge"
)

// subscribers tracks the readers that follow commit events. Finding the tables that a commit touched takes
// work, which the node skips while there are no subscribers. It is safe for concurrent use.
type audience struct {
	came chan struct{} // signaled when count goes from 0 to 1; buffered

	mu      sync.Mutex
	present int       // guarded by mu
	left    time.Time // when a subscriber last left; guarded by mu
}

// reconnectGrace is how long a subscriber still counts after leaving, because a disconnected reader usually
// reconnects.
const returning = time.Minute

// Attend registers a subscriber to commit events. The caller calls leave to unsubscribe.
func (l *Log) Attend() (leave func()) {
	a := &l.audience
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.present++; a.present == 1 {
		nudge.Send(a.came)
	}
	return sync.OnceFunc(func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.present--
		a.left = time.Now()
	})
}

// Attended reports whether commit events have a subscriber, or had one within the last minute.
func (l *Log) Attended() bool {
	a := &l.audience
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.present > 0 || !a.left.IsZero() && time.Since(a.left) < returning
}

// Came returns a channel that receives a value when the number of subscribers to commit events goes from
// zero to one.
func (l *Log) Came() <-chan struct{} { return l.audience.came }
