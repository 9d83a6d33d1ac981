package app

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/node/child"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/node/internal/database/catalog"
	"github.com/lsnode/lsnode/node/internal/host/backoff"
	"github.com/lsnode/lsnode/node/internal/replication/role"
)

// Supervisor starts and stops the application process (Config.Exec) according to the node's role.
type Supervisor struct {
	*role.Roles

	child   *child.Child  // nil if no application is configured
	started chan struct{} // in ExecAlways mode, closed once the first start has been requested
}

const (
	// execGrace is how long the application may take to exit before it is killed.
	execGrace = 5 * time.Second
	// roleTimeout limits how long the application's first start waits for an election.
	roleTimeout = 10 * time.Second
)

// NewSupervisor returns a supervisor for the configured application, if any. It does not start the
// application.
func NewSupervisor(r *role.Roles) *Supervisor {
	a := &Supervisor{Roles: r}
	if a.Config.Exec != "" {
		a.child = child.New(child.Config{Command: a.Config.Exec, Grace: execGrace, Group: a.Shared.Guard.Group,
			Logger: a.Shared.Logger})
		a.started = make(chan struct{})
	}
	return a
}

// perTerm reports whether the application is started or restarted at the beginning of each of this node's
// terms as primary.
func (a *Supervisor) perTerm() bool {
	return a.child != nil && (a.Config.ExecOn == config.ExecPrimary || a.Config.ExecRestart == config.RestartPromote)
}

// initialLife describes the application's first run. The run is tied to the current epoch if the
// application restarts for each term as primary and the databases are already writable.
func (a *Supervisor) initialLife() child.Life {
	if a.perTerm() && a.Roles.Opened() {
		return lifeForTerm(a.Roles.Session())
	}
	return child.Life{Runs: true}
}

// lifeForTerm describes a run of the application that is tied to the epoch of t. If t is nil or has ended,
// it returns the zero Life, which stops the application.
func lifeForTerm(t *role.Session) child.Life {
	if t == nil || t.Ctx.Err() != nil {
		return child.Life{}
	}
	return child.Life{Runs: true, Epoch: uint64(t.Epoch)}
}

// CanWrite reports whether, as far as lsnode knows, the local application can write in the given epoch. An
// application that restarts per term must have been started for that epoch and must not be stopping.
func (a *Supervisor) CanWrite(epoch uint64) bool {
	return !a.perTerm() || a.child.Lives() == child.Life{Runs: true, Epoch: epoch}
}

// Run supervises the application in the background. The returned function stops the application, waits for
// it, and returns an error if it failed. onExit is called when supervision ends, in particular when the
// application exits on its own; the node must then stop too.
func (a *Supervisor) Run(onExit func()) (end func() error) {
	if a.child == nil {
		return func() error { return nil }
	}
	ctx, stop := context.WithCancel(context.Background())
	if a.Config.ExecOn == config.ExecAlways {
		go a.startWhenReady(ctx)
	}
	done := make(chan error, 1)
	go func() { // the returned function waits for this goroutine
		err := a.child.Run(ctx)
		onExit()
		done <- err
	}()
	return sync.OnceValue(func() error {
		stop()
		err := <-done
		if ended, ok := err.(*child.Ended); ok && ended.Status == 0 {
			return nil
		}
		return err
	})
}

// startWhenReady starts the application in ExecAlways mode. With RestartPromote, it first waits for the
// node's role to settle.
//
// A primary starts the application as soon as mayCreate allows, because the application may have to create
// the databases. Other nodes wait until their replicas exist, or the application would create its own
// files. With Config.DBDir, they also wait until the cluster has at least one database.
func (a *Supervisor) startWhenReady(ctx context.Context) {
	if a.Config.ExecRestart == config.RestartPromote && !a.awaitRole(ctx) {
		return
	}
	for logged := false; !a.mayCreate(); logged = true {
		missing := a.Databases.Missing()
		if len(missing) == 0 && !a.awaitsComparison() && (a.Config.DBDir == "" || len(a.Databases.Names()) > 0) {
			break
		}
		if !logged {
			a.Shared.Logger.Info("the application is started once its databases' copies are there", "databases", missing)
		}
		if !backoff.Sleep(ctx, catalog.WritablePollInterval) {
			return
		}
	}
	a.child.Want(a.initialLife())
	close(a.started)
}

// mayCreate reports whether this node is the primary and the application may create databases. If several
// hosts bootstrap together, that requires the databases to be writable, which happens only after the hosts'
// files have been compared.
func (a *Supervisor) mayCreate() bool {
	return a.Cluster.Role() == cluster.RolePrimary && (a.Config.Expect < 2 || a.Roles.Opened())
}

// awaitsComparison reports whether several hosts bootstrap together and a local database is not in the log
// yet. The application must not start then: a write would make the hosts' files differ, or fail because the
// file is locked.
func (a *Supervisor) awaitsComparison() bool {
	return a.Config.Expect > 1 && slices.ContainsFunc(a.Databases.Names(), func(name string) bool {
		return a.Shared.TXLog.Last(name).IsZero()
	})
}

// awaitRole waits up to roleTimeout until this node is a follower, or a primary with writable databases.
// This avoids restarting the application for a promotion right after its first start. It returns false if
// ctx is done.
func (a *Supervisor) awaitRole(ctx context.Context) bool {
	wait, cancel := context.WithTimeout(ctx, roleTimeout)
	defer cancel()
	for a.Cluster.Role() != cluster.RoleFollower && !a.Roles.Opened() {
		if !backoff.Sleep(wait, catalog.WritablePollInterval) {
			return ctx.Err() == nil
		}
	}
	return true
}

// Primary starts or restarts the application once the databases are writable, and blocks until ctx is done.
// It returns immediately unless the application restarts for each term as primary.
//
// In ExecPrimary mode, Primary finally asks the application to stop. It does not wait for the exit, because
// that would delay fencing, which waits for open transactions anyway.
func (a *Supervisor) Primary(ctx context.Context) {
	if !a.perTerm() {
		return
	}
	if a.Config.ExecOn == config.ExecPrimary {
		defer a.child.Want(child.Life{})
	} else {
		select {
		case <-a.started:
		case <-ctx.Done():
			return
		}
	}
	if a.Databases.AwaitWritable(ctx) {
		a.child.Want(lifeForTerm(a.Roles.Session()))
	}
	<-ctx.Done()
}

// Halt stops an application in ExecPrimary mode and waits for it to exit, so that a handover finds no
// writers. If the handover fails, call Resume.
func (a *Supervisor) Halt(ctx context.Context) {
	if a.child == nil || a.Config.ExecOn != config.ExecPrimary {
		return
	}
	if err := a.child.Halt(ctx); err != nil {
		a.Shared.Logger.Warn("hand over while the application runs still", "error", err)
	}
}

// Resume restarts the application after Halt if the term is still active.
func (a *Supervisor) Resume() {
	if a.child == nil || a.Config.ExecOn != config.ExecPrimary {
		return
	}
	t := a.Roles.Session()
	life := lifeForTerm(t)
	// If the term has just ended, the Want call may have overwritten the stop request from Primary. Repeat that
	// request.
	if a.child.Want(life); lifeForTerm(t) != life {
		a.child.Want(child.Life{})
	}
}
