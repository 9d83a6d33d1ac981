package child

import (
	"maps"
	"syscall"
	"time"

	"github.com/lsnode/lsnode/internal/sys/proctree"
)

// StopWithDaemons stops the application, and then the daemons that any of its runs has started. Both share one grace
// period. It does not block, but [Child.Halt] and the application's next start wait for the daemons.
func (c *Child) StopWithDaemons() {
	c.set(func() {
		c.wanted = Goal{}
		if len(c.daemons.origins) > 0 && !c.daemons.due() {
			c.daemons.deadline = time.Now().Add(c.config.Grace)
		}
	})
}

// daemonState holds the information that is needed to stop an application's daemons.
type daemonState struct {
	origins  map[int]bool // the process groups of the runs that may have left daemons
	deadline time.Time    // the end of the grace period, or zero if the daemons may keep running
}

func (d *daemonState) due() bool { return !d.deadline.IsZero() }

func (d *daemonState) addOrigin(group int) {
	if d.origins == nil {
		d.origins = map[int]bool{}
	}
	d.origins[group] = true
}

// pruneOriginsAt is the number of recorded runs from which it is worth reading every process's tag.
const pruneOriginsAt = 64

// pruneOrigins forgets the runs that have no process left, so that a crash loop cannot grow the record.
func (c *Child) pruneOrigins() {
	c.mu.Lock()
	recorded := len(c.daemons.origins)
	c.mu.Unlock()
	if recorded < pruneOriginsAt {
		return
	}
	live := map[int]bool{}
	for pid := range proctree.List() {
		live[proctree.Origin(pid)] = true
	}
	c.set(func() { maps.DeleteFunc(c.daemons.origins, func(group int, _ bool) bool { return !live[group] }) })
}

// settleDaemons stops the daemons if that is due, and forgets them in any case. No run may be in progress.
func (c *Child) settleDaemons() {
	c.mu.Lock()
	state := c.daemons
	c.mu.Unlock()
	if state.due() {
		c.stopDaemons(state)
	}
	c.set(func() { c.daemons = daemonState{} })
}

// stopDaemons stops the daemons, and waits for them to exit.
func (c *Child) stopDaemons(state daemonState) {
	seen := proctree.Table{}
	defer reap(seen)
	stopper := c.newStopper(proctree.Command{List: func(known proctree.Table) proctree.Table {
		daemons := proctree.List().Daemons(state.origins, known)
		maps.Copy(seen, daemons)
		return daemons
	}})
	c.awaitStop(stopper, nil, state.deadline)
	if refused := stopper.Survivors(); len(refused) > 0 {
		c.noteRefusal(refused, syscall.SIGKILL)
	} else if killed := stopper.Killed(); len(killed) > 0 {
		pid, name := killed.Example()
		c.config.Logger.Warn("killed a daemon of the "+c.config.Name+", because it did not exit in time; see --exec-stop-timeout",
			"pid", pid, "name", name)
	}
}

// reap collects the exited daemons that this process has adopted as process 1. Package reaper takes seconds, during which
// a start script that checks a PID file would mistake the zombie for a running daemon.
func reap(daemons proctree.Table) {
	for pid := range daemons {
		_, _ = syscall.Wait4(pid, nil, syscall.WNOHANG, nil) // it may have another parent
	}
}
