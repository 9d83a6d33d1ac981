package events

import (
	"sync"
	"time"

	"github.com/lsnode/lsnode/walstream/nudge"
)

// audience is who follows commits. What they touch takes some work to find out, which nobody does for
// nobody. It is safe for concurrent use.
type audience struct {
	came chan struct{} // holds a token when somebody has come where nobody was; buffered

	mu      sync.Mutex
	present int       // guarded by mu
	left    time.Time // when the last one left; guarded by mu
}

// returning is how long who has left counts as present: a reader whose connection was cut comes back.
const returning = time.Minute

// Attend says that somebody follows commits until leave is called.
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

// Attended tells whether somebody follows commits, or did a moment ago.
func (l *Log) Attended() bool {
	a := &l.audience
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.present > 0 || !a.left.IsZero() && time.Since(a.left) < returning
}

// Came returns a channel that gets a value when somebody begins to follow commits whom nobody else does.
func (l *Log) Came() <-chan struct{} { return l.audience.came }
