package child

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"syscall"

	"github.com/lsnode/lsnode/node/internal/host/proctree"
	"golang.org/x/sys/unix"
)

// CheckSignals returns an error if the kernel has refused a signal to one of the application's processes, and that
// process still runs.
func (c *Child) CheckSignals() error {
	c.mu.Lock()
	refused := c.refused
	c.mu.Unlock()
	return c.refusalError(refused.StillRunning())
}

// refusalError names one of the processes, or returns nil if there is none.
func (c *Child) refusalError(refused proctree.Table) error {
	if len(refused) == 0 {
		return nil
	}
	pid := slices.Min(slices.Collect(maps.Keys(refused)))
	return fmt.Errorf("cannot signal process %d (%s) of the %s: %w", pid, refused[pid].Name, c.config.Name, syscall.EPERM)
}

// noteRefusal logs and records the processes, if any, for which the kernel has refused s.
func (c *Child) noteRefusal(refused proctree.Table, s syscall.Signal) {
	err := c.refusalError(refused)
	if err == nil {
		return
	}
	c.config.Logger.Error(err.Error()+"; "+proctree.RefusalRemedy, "signal", unix.SignalName(s))
	all := c.refused.StillRunning()
	maps.Copy(all, refused)
	c.set(func() { c.refused = all })
}

// signalGroup sends s to a run's process group. The kernel reports a refusal only if no process has got the signal. A
// partial one is no fault yet, because a wrapper such as sudo forwards signals.
func (c *Child) signalGroup(p *process, s syscall.Signal) {
	if errors.Is(syscall.Kill(-p.pid, s), syscall.EPERM) {
		c.noteRefusal(p.members, s)
	}
}
