package adaptive

import (
	"fmt"
	"time"

	"github.com/lsnode/lsnode/cluster/internal/leaselevel"
)

// ObserveSync records the duration of an fsync in this node's data directory. It does no I/O.
func (c *Controller) ObserveSync(took time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := leaselevel.DiskAllowance(c.syncs.Typical())
	c.syncs.Add(took)
	if leaselevel.DiskAllowance(c.syncs.Typical()) != before {
		c.polled.Notify()
	}
}

func (c *Controller) typicalSync() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.syncs.Typical()
}

// slowestDisk returns the extra time that elections need for the slowest disk of this node and the reachable voters,
// and a description of that disk.
func (c *Controller) slowestDisk() (allowance time.Duration, reason string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	name, slowest := c.member.Name(), c.syncs.Typical()
	for id, p := range c.peers {
		if p.up && p.Sync > slowest && c.counts(id) {
			name, slowest = c.member.NameOf(id), p.Sync
		}
	}
	return leaselevel.DiskAllowance(slowest),
		fmt.Sprintf("the disk of %s is slow: an fsync typically takes %v", name, slowest.Round(10*time.Millisecond))
}

// allowForDisks adapts this node's election timeout to the voters' disks.
func (c *Controller) allowForDisks() {
	allowance, reason := c.slowestDisk()
	// Smaller allowances come and go on any busy disk.
	if allowance >= time.Second && c.member.Raft.DiskAllowance() < time.Second {
		c.config.Logger.Info("lengthening this node's election timeout", "by", allowance, "reason", reason)
	}
	if err := c.member.Raft.SetDiskAllowance(allowance); err != nil {
		c.config.Logger.Error("adapt the election timeout to slow disks", "error", err)
	}
}
