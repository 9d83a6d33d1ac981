package guard

import (
	"time"

	"golang.org/x/sys/unix"
)

// killWorker kills the SQL worker's process group. It counts the kill first, so that the node never mistakes it for
// a crash.
func (g *guard) killWorker(group int) {
	g.page.store(wordKills, g.page.load(wordKills)+1)
	_ = unix.Kill(-group, unix.SIGKILL)
}

// WorkerKills returns a count that grows whenever the guard is about to kill an SQL worker.
func (c *Client) WorkerKills() uint64 {
	if c == nil {
		return 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.page.words == nil { // An interrupted request can outlast Close.
		return 0
	}
	return c.page.load(wordKills)
}

// KillsWorker reports whether the guard may kill the SQL worker at about this time, because the lease is running out.
// It stays true for at most a few margins, and ends earlier if the node renews its lease or fences its databases.
func (c *Client) KillsWorker() bool {
	if c == nil {
		return false
	}
	c.mu.Lock()
	v := newView(c.slot, table{Margin: c.config.Timing.Margin})
	c.mu.Unlock()
	if !v.leaseRunsOut(bootTime()) {
		return false
	}
	c.tableMu.Lock()
	defer c.tableMu.Unlock()
	return len(c.listed) > 0
}

// leaseRunsOut reports whether now is in the period in which [decide] blocks a running node's writers. The period
// starts a little earlier, so that short requests finish before the first kill. It ends later, because the guard may be late.
func (v view) leaseRunsOut(now time.Duration) bool {
	left := v.deadline - now
	return left <= holdEarly(v.table)+grace(v.table) && left > -v.table.Margin
}
