package consensus

import (
	"errors"
	"fmt"
	"reflect"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/hashicorp/raft"
)

// timers holds the Raft timeouts that can change while Raft runs.
type timers struct {
	current atomic.Pointer[Timing] // nil until Retime is called
	disk    atomic.Int64           // the duration from SetDiskAllowance

	mu sync.Mutex // held while Raft's timeouts are being changed
	// The unhurried field extends Raft's election timeout while it is true. A cluster needs that when the
	// archive voter casts the third vote, because object storage is slow and Raft ignores late votes. Guarded
	// by mu.
	unhurried bool
}

// timing returns the timing that is in force.
func (c *Consensus) timing() Timing {
	if t := c.timers.current.Load(); t != nil {
		return *t
	}
	return c.config.Timing
}

// Retime applies t.Heartbeat, t.Election, t.LeaderLease and t.Silence while Raft is running, and ignores the
// other fields of t. Zero values select the defaults.
func (c *Consensus) Retime(t Timing) error {
	t = t.withDefaults()
	if t.LeaderLease > t.Heartbeat || t.Heartbeat > t.Election {
		return fmt.Errorf("change Raft's timers: leader lease %v, heartbeat %v and election timeout %v must not decrease",
			t.LeaderLease, t.Heartbeat, t.Election)
	}
	c.timers.mu.Lock()
	defer c.timers.mu.Unlock()
	// Raft requires LeaderLease <= Heartbeat at every step. Use the smaller of the old and new LeaderLease
	// values while the heartbeat timeout changes.
	err := setLeaderLease(c.raft, min(t.LeaderLease, c.timing().LeaderLease))
	c.timers.current.Store(&t)
	if err = errors.Join(err, c.reloadLocked()); err == nil {
		err = setLeaderLease(c.raft, t.LeaderLease)
	}
	if err != nil {
		return fmt.Errorf("change Raft's timers: %w", err)
	}
	return nil
}

// reloadLocked passes the current heartbeat and election timeouts to Raft.
func (c *Consensus) reloadLocked() error {
	now, t := c.raft.ReloadableConfig(), c.timing()
	wanted := now
	wanted.HeartbeatTimeout, wanted.ElectionTimeout = t.Heartbeat, t.Election
	if c.timers.unhurried {
		wanted.ElectionTimeout = max(t.Election, archiveElectionTimeout)
	}
	wanted.ElectionTimeout += c.DiskAllowance()
	if wanted == now {
		return nil
	}
	return c.raft.ReloadConfig(wanted)
}

// setLeaderLease changes LeaderLeaseTimeout on a running Raft instance, which hashicorp/raft's ReloadConfig
// cannot do. If the timeout kept its startup value, a leader would step down after every stall of that length,
// even after the other timeouts were raised.
//
// Raft keeps its Config in an unexported atomic.Value and loads it for every check of the leader lease.
// setLeaderLease stores a modified copy there, as ReloadConfig does for the other timeouts. The caller must
// prevent concurrent reloads. If another version of the library changes the field's type, this function returns
// an error. If that version ignores the stored value, TestRetimeExtendsLeaderLease fails.
func setLeaderLease(r *raft.Raft, timeout time.Duration) error {
	field := reflect.ValueOf(r).Elem().FieldByName("conf")
	if field.IsValid() && field.Type() == reflect.TypeFor[atomic.Value]() {
		value := (*atomic.Value)(unsafe.Pointer(field.UnsafeAddr()))
		if config, ok := value.Load().(raft.Config); ok {
			config.LeaderLeaseTimeout = timeout
			value.Store(config)
			return nil
		}
	}
	return errors.New("this version of hashicorp/raft does not allow changing the leader lease")
}
