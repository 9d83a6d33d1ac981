package consensus

import (
	"context"
	"sync"

	"github.com/lsnode/lsnode/internal/sys/notify"
)

// leadership tracks whether this node is the leader. Each period of leadership has its own context, so
// callers cannot miss its end.
type leadership struct {
	mu      sync.Mutex
	current context.Context    // canceled when leadership ends; nil if not the leader; guarded by mu
	cancel  context.CancelFunc // cancels current; guarded by mu
	changed notify.Notifier    // notified when the leader changes to or from any node
}

// set ends the current leadership, if any. If leads is true, it starts a new one and returns its context.
func (l *leadership) set(leads bool) context.Context {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.cancel != nil {
		l.cancel()
	}
	l.current, l.cancel = nil, nil
	if leads {
		l.current, l.cancel = context.WithCancel(context.Background())
	}
	l.changed.Notify()
	return l.current
}

// get returns the current leadership context, or nil, and a channel that is closed at the next change.
func (l *leadership) get() (current context.Context, changed <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.current, l.changed.Next()
}
