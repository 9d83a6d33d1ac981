package handover

import (
	"context"
	"errors"

	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/sys/backoff"
)

// DeliverAndAbandon performs the part of a switchover that needs no disk: it blocks the writers and sends their last
// commits to the successor. It then calls abandon, even if that part has failed or hangs, and returns its result. The
// write locks pass to the end of the term, which fences the databases.
func (h *Coordinator) DeliverAndAbandon(r *role.Session, successor string, abandon func(context.Context) bool) bool {
	drained, abandoned := make(chan struct{}), make(chan bool, 1)
	locking, cancel := context.WithTimeout(r.Ctx, failedDiskDrain)
	defer cancel()
	go func() { // This goroutine may block for as long as the disk hangs.
		r.Phase.Lock()
		defer r.Phase.Unlock()
		if locking.Err() != nil || r.Phase.Leaving() || r.Phase.BeginSwitchover() != nil {
			return
		}
		if r.Phase.Drain(locking, h.Databases.All()) == nil {
			close(drained)
		}
		if <-abandoned {
			<-r.Ctx.Done() // no other transition is valid in this stage
		} else {
			h.logRelease(h.undoHandover(r))
		}
	}()
	var err error
	if !backoff.Until(locking, drained) {
		err = errors.New("the last commits could not be captured")
	}
	sending, cancel := context.WithTimeout(r.Ctx, failedDiskSend)
	defer cancel()
	if err = errors.Join(err, h.Peers.AwaitReceived(sending, successor)); err != nil {
		h.Logger.Warn("a disk has failed, and the next primary may lack commits of this node", "error", err)
	}
	ok := abandon(r.Ctx)
	abandoned <- ok
	return ok
}
