package apply

import (
	"time"

	"github.com/lsnode/lsnode/internal/sys/notify"
)

// idleCheckpointDelay returns how much longer the checkpoint of an idle replica may wait, given the time of the last
// one. Unless the process is busy, only plain transactions may wait, because the caller's log has those. Any other news
// must reach the state file.
func (r *Replica) idleCheckpointDelay(last time.Time) time.Duration {
	if r.c.Busy != nil && r.c.Busy() {
		return r.c.IdleAfter
	}
	if r.expedited.Swap(false) || last.IsZero() || r.Doubt() != DoubtNothing || r.Record().Open {
		return 0
	}
	return r.c.IdleCheckpointInterval - time.Since(last)
}

// expediteCheckpoint wakes Run, and exempts the next idle checkpoint from [Config.IdleCheckpointInterval].
func (r *Replica) expediteCheckpoint() {
	r.expedited.Store(true)
	notify.Signal(r.kick)
}
