package app

import (
	"context"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/internal/optional/app/onprimary"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/proctree"
	"github.com/lsnode/lsnode/node/api"
)

// newCommands returns the registry of "lsnode on-primary".
func (a *Supervisor) newCommands() *onprimary.Registry {
	return onprimary.New(onprimary.Config{
		Role: a.commandRole, TermOver: a.termOver, StopTimeout: a.Config.StopTimeout(), Logger: a.Shared.Logger,
		Restoring: func() bool { return a.Databases.AwaitsRestore() },
		Changed:   func() <-chan struct{} { return a.Cluster.Changed() },
		OnCommand: a.noteMaintenance,
	})
}

// commandRole implements [onprimary.Config].Role.
func (a *Supervisor) commandRole() onprimary.Role {
	timing, current := a.Cluster.Timing(), a.Roles.Current()
	role := onprimary.Role{SoleVoter: a.Cluster.SoleVoter(), Lease: timing.Lease, Renewal: timing.Renewal}
	switch primary := a.Cluster.State().Nodes[a.Roles.Primary()].Name; {
	case a.Roles.HoldsLease() && a.Roles.Opened():
		role.Epoch, role.Reason = a.epoch(), "this node's term as primary is ending"
	case current == cluster.RolePrimary || current == cluster.RoleCandidate:
		role.Promoting, role.Reason = true, "this node's databases are not writable yet"
	case primary == "":
		role.Reason = "this node is not the primary, and knows of none"
	default:
		role.Reason = "this node is not the primary; the primary is " + primary
	}
	return role
}

// termOver implements [onprimary.Config].TermOver.
func (a *Supervisor) termOver(epoch uint64) <-chan struct{} {
	if term := a.Roles.Session(); term != nil && uint64(term.Epoch) == epoch {
		return term.Ctx.Done()
	}
	over := make(chan struct{})
	close(over)
	return over
}

// CommandStatus returns the commands that "lsnode on-primary" is running on this host.
func (a *Supervisor) CommandStatus() (all []api.Command) {
	for _, c := range a.Commands.Running() {
		all = append(all, api.Command{Program: c.Program, Worker: c.Worker, Since: c.Since})
	}
	return all
}

// HaltJobs stops the job worker and the commands of "lsnode on-primary" concurrently, for a handover that ends the given
// epoch. It waits at most limit for the commands, which never fail it, and kills the job worker after the grace period. If the
// handover fails, call [Supervisor.Resume].
func (a *Supervisor) HaltJobs(ctx context.Context, epoch uint64, limit, grace time.Duration) error {
	if a.child != nil && !a.isHealthy() {
		limit = min(limit, shortStop)
		defer a.worker.child.KillAfter(shortStop)()
	}
	var commands sync.WaitGroup
	defer commands.Wait()
	workerStops, stopped := context.WithCancel(ctx)
	defer stopped()
	commands.Go(func() {
		a.Commands.Halt(ctx, epoch, limit, a.awaitOutage)
		if grace > a.Config.StopTimeout() {
			a.stopWorkerInOutage(workerStops)
		}
	})
	return a.stopWorker(ctx, grace, func(f *workerFacts) { f.halted = epoch })
}

// stopWorkerInOutage ends the job worker's grace period if the site goes down before ctx is done, as in a reboot. Time that
// the user has not asked for must not prolong an outage that another voter could end. An idle worker exits before the first
// probe.
func (a *Supervisor) stopWorkerInOutage(ctx context.Context) {
	if backoff.Sleep(ctx, targetProbeInterval) && !a.Cluster.SoleVoter() && a.awaitOutage(ctx) {
		a.worker.child.StopWithin(proctree.Notice)
	}
}
