package rollout

import (
	"errors"
	"fmt"
	"sync"
	"time"
)

// lockTTL is how long a lock lasts without a renewal.
const lockTTL = 10 * time.Second

// ErrPrimaryChanged means that the primary changed during a rolling restart.
var ErrPrimaryChanged = errors.New("the primary has changed during the restart; run lsnode restart-app again")

// LockRequest acquires, renews or releases a [Lock].
type LockRequest struct {
	Owner   string `json:"owner"` // random ID of the rollout
	Node    string `json:"node"`  // name of the node that runs the rollout, for messages
	Epoch   uint64 `json:"epoch"`
	Release bool   `json:"release,omitempty"`
}

// Lock admits one rollout at a time. The zero value is unlocked. It is safe for concurrent use.
type Lock struct {
	mu      sync.Mutex
	holder  LockRequest // guarded by mu
	expires time.Time   // guarded by mu
}

// Apply acquires, renews or releases the lock that allows one rolling restart at a time. The caller passes the
// current epoch if this node is primary, and 0 otherwise. Apply fails if req.Epoch differs from that value, or
// if another rolling restart holds the lock.
func (l *Lock) Apply(req LockRequest, epoch uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case req.Epoch != epoch:
		return ErrPrimaryChanged
	case l.holder.Owner != req.Owner && l.holder.Epoch == epoch && time.Now().Before(l.expires):
		return fmt.Errorf("another restart, requested on %s, is in progress; wait for it to finish", l.holder.Node)
	case req.Release:
		l.expires = time.Time{}
	default:
		l.holder, l.expires = req, time.Now().Add(lockTTL)
	}
	return nil
}
