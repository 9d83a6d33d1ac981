package events

import (
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/sys/notify"
)

// subscribers tracks the readers that follow commit events. Finding the tables that a commit touched takes
// work, which the node skips while there are no subscribers. It is safe for concurrent use.
type subscribers struct {
	firstJoined chan struct{} // signaled when count goes from 0 to 1; buffered

	mu       sync.Mutex
	count    int       // guarded by mu
	lastLeft time.Time // when a subscriber last left; guarded by mu
}

// reconnectGrace is how long [Log.Attended] still reports a subscriber after the last one has left. A
// disconnected reader usually reconnects.
const reconnectGrace = time.Minute

// Attend registers a subscriber to commit events. The returned function unsubscribes.
func (l *Log) Attend() (leave func()) {
	a := &l.subscribers
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.count++; a.count == 1 {
		notify.Signal(a.firstJoined)
	}
	return sync.OnceFunc(func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.count--
		a.lastLeft = time.Now()
	})
}

// Attended reports whether commit events have a subscriber, or had one within the last minute.
func (l *Log) Attended() bool {
	a := &l.subscribers
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.count > 0 || !a.lastLeft.IsZero() && time.Since(a.lastLeft) < reconnectGrace
}

// Came returns a channel that receives a value when the number of subscribers to commit events goes from
// zero to one.
func (l *Log) Came() <-chan struct{} { return l.subscribers.firstJoined }
