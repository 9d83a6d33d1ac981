// Package notify wakes goroutines that wait for a change of shared state.
package notify

import "sync"

// Notifier wakes all goroutines that wait for a change. The zero value is ready to use. It is safe for
// concurrent use.
type Notifier struct {
	mu sync.Mutex
	ch chan struct{} // closed and set to nil by the next Notify; created on demand by Next
}

// Next returns a channel that the next Notify closes. Call it before reading the shared state, so that no
// change is missed.
func (n *Notifier) Next() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.ch == nil {
		n.ch = make(chan struct{})
	}
	return n.ch
}

// Notify wakes all current waiters.
func (n *Notifier) Notify() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.ch != nil {
		close(n.ch)
		n.ch = nil
	}
}
