package child

import (
	"maps"
	"syscall"

	"github.com/lsnode/lsnode/internal/sys/proctree"
	"golang.org/x/sys/unix"
)

// CheckSignals returns an error if the kernel has refused a signal to one of the application's processes, and that
// process still runs.
func (c *Child) CheckSignals() error {
	c.mu.Lock()
	refused := c.refused
	c.mu.Unlock()
	return refused.StillRunning().RefusalError("the " + c.config.Name)
}

// noteRefusal logs and records the processes, if any, for which the kernel has refused s.
func (c *Child) noteRefusal(refused proctree.Table, s syscall.Signal) {
	err := refused.RefusalError("the " + c.config.Name)
	if err == nil {
		return
	}
	c.config.Logger.Error(err.Error()+"; "+proctree.RefusalRemedy, "signal", unix.SignalName(s))
	c.set(func() {
		all := c.refused.StillRunning()
		maps.Copy(all, refused)
		c.refused = all
	})
}
