// Package notify wakes goroutines that wait for a change of shared state.
package notify

import "sync"

// Notifier wakes everyone who waits for a change. Its zero value is ready. Safe
// for concurrent use.
type Notifier struct {
	mu sync.Mutex
	ch chan struct{} // closed at the next change; nil if nobody waits
}

// Next returns a channel that is closed at the next change. Take it before
// looking at what may change.
func (n *Notifier) Next() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.ch == nil {
		n.ch = make(chan struct{})
	}
	return n.ch
}

// Notify wakes all that wait.
func (n *Notifier) Notify() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.ch != nil {
		close(n.ch)
		n.ch = nil
	}
}
