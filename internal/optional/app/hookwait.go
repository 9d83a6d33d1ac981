package app

import (
	"sync"
	"time"
)

// maxHookWait limits how long after a promotion write requests wait for the promote hook.
const maxHookWait = 5 * time.Second

// HookWait is the period in which a new primary's write requests wait for its promote hook. That hook usually restarts
// an application whose connections are still read-only. The zero value is ready to use, and is safe for concurrent use.
type HookWait struct {
	mu    sync.Mutex
	epoch uint64
	until time.Time
}

// Begin starts the wait when the databases have become writable in the given epoch. Further calls have no effect.
func (w *HookWait) Begin(epoch uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if epoch > w.epoch {
		w.epoch, w.until = epoch, time.Now().Add(maxHookWait)
	}
}

// End ends the wait when the hook of the given epoch has exited.
func (w *HookWait) End(epoch uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if epoch == w.epoch {
		w.until = time.Time{}
	}
}

// pending reports whether a write in the given epoch should wait.
func (w *HookWait) pending(epoch uint64) bool {
	w.Begin(epoch) // a held request can find the databases writable before the node queues the hook
	w.mu.Lock()
	defer w.mu.Unlock()
	return time.Now().Before(w.until)
}
