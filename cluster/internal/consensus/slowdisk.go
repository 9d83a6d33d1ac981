package consensus

import (
	"net"
	"time"
)

// SetDiskAllowance extends the timeouts that include the voters' fsyncs: those of elections, leadership transfers and
// requests. Heartbeats need no disk, so a failed leader is detected as quickly as before, and the nodes need not agree
// on the value.
func (c *Consensus) SetDiskAllowance(extra time.Duration) error {
	c.timers.mu.Lock()
	defer c.timers.mu.Unlock()
	c.timers.disk.Store(int64(extra))
	return c.reloadLocked()
}

// DiskAllowance returns the value of the last [Consensus.SetDiskAllowance], or zero.
func (c *Consensus) DiskAllowance() time.Duration { return time.Duration(c.timers.disk.Load()) }

// patientConn postpones the deadlines for responses, because the timeout of Raft's transport cannot be changed.
type patientConn struct {
	net.Conn
	extra func() time.Duration
}

func (c patientConn) SetDeadline(t time.Time) error     { return c.Conn.SetDeadline(c.postpone(t)) }
func (c patientConn) SetReadDeadline(t time.Time) error { return c.Conn.SetReadDeadline(c.postpone(t)) }

func (c patientConn) postpone(t time.Time) time.Time {
	if t.IsZero() {
		return t
	}
	return t.Add(c.extra())
}
