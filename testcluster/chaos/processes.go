package chaos

import (
	"context"
	"errors"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
)

func (a *injector) killPrimary() error {
	old, err := a.primary()
	if err != nil {
		return err
	}
	at := a.recordFault("SIGKILL of lsnode", old, true)
	old.Kill()
	if err := a.awaitTakeover(old, at); err != nil {
		return err
	}
	return a.start(old)
}

func (a *injector) killPrimaryHost() error {
	old, err := a.primary()
	if err != nil {
		return err
	}
	at := a.recordFault("SIGKILL of lsnode, guard and application", old, true)
	a.killHost(old)
	if err := a.awaitTakeover(old, at); err != nil {
		return err
	}
	if a.rng.IntN(2) == 0 {
		return a.startHost(a.ctx, old)
	}
	// Restart the old primary's application before its lsnode process. Until lsnode fences the database, the
	// application can still commit, although another node is now primary. lsnode must quarantine those commits.
	if err := errors.Join(a.startWriters(old), a.startProbers(old), a.start(old)); err != nil {
		return err
	}
	_, err = a.awaitFenced(a.ctx, old)
	a.recordException(old, at, true, false, "the application was started before lsnode")
	return err
}

// killUnguarded kills both lsnode and its guard process on the primary, so nothing can make the database
// read-only. The application there keeps committing even after a failover. When lsnode restarts, it must
// quarantine those commits.
func (a *injector) killUnguarded() error {
	old, err := a.primary()
	if err != nil {
		return err
	}
	at := a.recordFault("SIGKILL of lsnode and guard, the application lives on", old, true)
	old.Crash()
	if err := a.awaitTakeover(old, at); err != nil {
		return err
	}
	if err := a.start(old); err != nil {
		return err
	}
	_, err = a.awaitFenced(a.ctx, old)
	a.recordException(old, at, true, false, "lsnode and guard were dead")
	return err
}

// killGuard kills the guard (lsnode's watchdog process) of every node. It waits until the primary has started a
// new guard, and then kills the primary.
func (a *injector) killGuard() error {
	var killed []int
	for _, n := range a.Nodes {
		a.recordFault("SIGKILL of the guard", n, false)
		killed = append(killed, n.Guards()...)
		if err := n.KillGuards(); err != nil {
			return err
		}
	}
	old, err := a.primary()
	if err != nil {
		return err
	}
	if _, err := old.AwaitGuard(a.ctx, killed...); err != nil {
		return err
	}
	return a.killPrimary()
}

func (a *injector) killFollower() error {
	n, err := a.follower()
	if err != nil {
		return err
	}
	a.recordFault("SIGKILL of lsnode", n, false)
	n.Kill()
	if err := a.pause(0, 2*time.Second); err != nil {
		return err
	}
	return a.start(n)
}

// killFollowerHost kills everything on a follower's host, and restarts the host once the others commit
// without it.
func (a *injector) killFollowerHost() error {
	n, err := a.follower()
	if err != nil {
		return err
	}
	a.recordFault("SIGKILL of lsnode, guard and application", n, false)
	a.killHost(n)
	if err := a.pause(0, 2*time.Second); err != nil {
		return err
	}
	if err := a.awaitWritesDegraded(); err != nil {
		return err
	}
	return a.startHost(a.ctx, n)
}

func (a *injector) killMajority() error {
	spared := a.rng.IntN(len(a.Nodes))
	var killed []*testcluster.Node
	for i, n := range a.Nodes {
		if i != spared {
			a.recordFault("SIGKILL of lsnode, of two", n, false)
			n.Kill()
			killed = append(killed, n)
		}
	}
	if err := a.pause(0, 2*time.Second); err != nil {
		return err
	}
	return a.start(killed...)
}

// killAll kills lsnode on every host and restarts it after a pause. Half of the time it also kills and restarts
// the guard processes and the writing applications, to simulate a power failure.
func (a *injector) killAll() error {
	hosts := a.rng.IntN(2) == 0
	for _, i := range a.rng.Perm(len(a.Nodes)) {
		n := a.Nodes[i]
		if hosts {
			a.recordFault("SIGKILL of lsnode, guard and application, of all", n, false)
			a.killHost(n)
		} else {
			a.recordFault("SIGKILL of lsnode, of all", n, false)
			n.Kill()
		}
	}
	if err := a.pause(0, 2*time.Second); err != nil || !hosts {
		return errors.Join(err, a.start(a.Nodes...))
	}
	var starts errgroup.Group
	for _, n := range a.Nodes {
		starts.Go(func() error { return a.startHost(a.ctx, n) })
	}
	return starts.Wait()
}

// terminate stops the primary with SIGTERM, which makes it hand over its role.
func (a *injector) terminate() error {
	old, err := a.primary()
	if err != nil {
		return err
	}
	at := a.recordFault("SIGTERM of lsnode", old, true)
	if err := old.Terminate(30 * time.Second); err != nil {
		return err
	}
	if err := a.awaitTakeover(old, at); err != nil {
		return err
	}
	return a.start(old)
}

func (a *injector) stopPrimary() error {
	old, err := a.primary()
	if err != nil {
		return err
	}
	at := a.recordFault("SIGSTOP of lsnode", old, true)
	if err := old.Stop(); err != nil {
		return err
	}
	if err := a.awaitTakeoverOrResumption(old, at); err != nil {
		return err
	}
	return a.resume(old)
}

// stopApplication suspends the primary's lsnode and writers, but not its guard, until another node has taken over.
//
// A writer that is suspended inside a transaction delays the fence until it resumes. Other writers then race the guard for
// the write lock, and may win. Only that short period is exempt from the check for two writers.
func (a *injector) stopApplication() error {
	old, err := a.primary()
	if err != nil {
		return err
	}
	at := a.recordFault("SIGSTOP of lsnode and application", old, true)
	before := a.refusals(old)
	a.pauseWriters(old)
	defer a.resumeWriters(old)
	if err := old.Stop(); err != nil {
		return err
	}
	if err := a.awaitTakeoverOrResumption(old, at); err != nil {
		return err
	}
	late := false
	for name, count := range a.refusals(old) {
		late = late || count == before[name]
	}
	if err := a.resume(old); err != nil || !late {
		return err
	}
	defer a.recordException(old, app.Clock(), true, false, "a suspended transaction had delayed the fence")
	a.resumeWriters(old)
	// The limit ends the exception even without a refusal, so that the checker reports a missing fence.
	fencing, cancel := context.WithTimeout(a.ctx, time.Second)
	defer cancel()
	_, _ = a.awaitFenced(fencing, old)
	return a.ctx.Err()
}

// refusals returns how many probes each database of n has rejected as read-only.
func (a *injector) refusals(n *testcluster.Node) map[string]int64 {
	counts := map[string]int64{}
	for name, p := range a.hosts[n].probers {
		counts[name] = p.Last().Refused
	}
	return counts
}

// awaitTakeoverOrResumption is like awaitTakeover for a suspended node, but also returns if that node responds again.
// Its guard resumes it for a waiting checkpoint, and it may then be elected again.
func (a *injector) awaitTakeoverOrResumption(old *testcluster.Node, since int64) error {
	suspended, cancel := context.WithCancel(a.ctx)
	defer cancel()
	go func() { // This goroutine ends with the context.
		for suspended.Err() == nil {
			if _, err := old.Status(suspended); err == nil {
				cancel()
			}
			time.Sleep(50 * time.Millisecond)
		}
	}()
	if _, _, err := testcluster.Heir(suspended, a.firstWriters(), old, since); err != nil && a.ctx.Err() != nil {
		return err
	}
	return a.pause(0, 700*time.Millisecond)
}

// stopHost suspends all processes on the primary's host except the readers, as if the machine were suspended.
// After a failover it resumes them in random order. The application may then commit before lsnode or its guard
// process can make the database read-only. lsnode must save such commits in its quarantine directory.
func (a *injector) stopHost() error {
	old, err := a.primary()
	if err != nil {
		return err
	}
	at := a.recordFault("SIGSTOP of lsnode, guard and application", old, true)
	a.pauseWriters(old)
	for _, p := range a.hosts[old].probers {
		p.Pause()
	}
	if err := errors.Join(old.SignalGuards(syscall.SIGSTOP), old.Stop()); err != nil {
		return err
	}
	if err := a.awaitTakeover(old, at); err != nil {
		return err
	}
	resumes := []func() error{
		func() error { a.resumeWriters(old); return nil },
		func() error {
			for _, p := range a.hosts[old].probers {
				p.Resume()
			}
			return nil
		},
		func() error { return old.SignalGuards(syscall.SIGCONT) },
		func() error { return a.resume(old) },
	}
	for _, i := range a.rng.Perm(len(resumes)) {
		if err := resumes[i](); err != nil {
			return err
		}
	}
	if err := a.start(old); err != nil {
		return err
	}
	_, err = a.awaitFenced(a.ctx, old)
	a.recordException(old, at, true, false, "lsnode, guard and application were stopped together")
	return err
}

func (a *injector) stopFollower() error {
	n, err := a.follower()
	if err != nil {
		return err
	}
	a.recordFault("SIGSTOP of lsnode", n, false)
	if err := n.Stop(); err != nil {
		return err
	}
	if err := a.pause(200*time.Millisecond, 3*time.Second); err != nil {
		return err
	}
	return a.resume(n)
}
