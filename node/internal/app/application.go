// Package app runs the application that lives under a node: always, or while the node is
// primary.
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

// Application is the process that lives under a node.
type Supervisor struct {
	*role.Roles

	child *child.Child  // nil: none was configured
	begun chan struct{} // closed once one that always runs was started for the first time
}

const (
	// execGrace is how long an application may take to end once it was asked to.
	execGrace = 5 * time.Second
	// partWait is how long an application's start waits for an election at most.
	partWait = 10 * time.Second
)

// New prepares it, if there is one.
func NewSupervisor(r *role.Roles) *Supervisor {
	a := &Supervisor{Roles: r}
	if a.Config.Exec != "" {
		a.child = child.New(child.Config{Command: a.Config.Exec, Grace: execGrace, Group: a.Shared.Guard.Group,
			Logger: a.Shared.Logger})
		a.begun = make(chan struct{})
	}
	return a
}

// perTerm tells whether each term of this node's as primary begins with a new life of the
// application.
func (a *Supervisor) perTerm() bool {
	return a.child != nil && (a.Config.ExecOn == config.ExecPrimary || a.Config.ExecRestart == config.RestartPromote)
}

// born returns the life of an application that is started now, beside the databases as they are.
func (a *Supervisor) born() child.Life {
	if a.perTerm() && a.Roles.Opened() {
		return in(a.Roles.Session())
	}
	return child.Life{Runs: true}
}

// in returns a life that begins with a term, once the databases are open; none without a term.
func in(t *role.Session) child.Life {
	if t == nil || t.Ctx.Err() != nil {
		return child.Life{}
	}
	return child.Life{Runs: true, Epoch: uint64(t.Epoch)}
}

// Writes tells whether the application here can write in this node's term of an epoch, as far as
// that is for lsnode to say: one that is to be started for the term was, and was not asked to end.
func (a *Supervisor) Writes(epoch uint64) bool {
	return !a.perTerm() || a.child.Lives() == child.Life{Runs: true, Epoch: epoch}
}

// Run runs the application until the returned function is called, which stops
// it, waits for its end, and says how it was. leave is called when the
// application has ended by itself: then this node is to end as well.
func (a *Supervisor) Run(leave func()) (end func() error) {
	if a.child == nil {
		return func() error { return nil }
	}
	ctx, stop := context.WithCancel(context.Background())
	if a.Config.ExecOn == config.ExecAlways {
		go a.startOnceThere(ctx)
	}
	done := make(chan error, 1)
	go func() { // end waits for it
		err := a.child.Run(ctx)
		leave()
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

// startOnceThere starts the application at once on a primary, where it may be the one that
// makes the databases, and elsewhere once their copies are there: it would make its own. Where
// a directory is for whatever databases there are, the cluster has one by then.
func (a *Supervisor) startOnceThere(ctx context.Context) {
	if a.Config.ExecRestart == config.RestartPromote && !a.awaitPart(ctx) {
		return
	}
	for told := false; !a.mayCreate(); told = true {
		missing := a.Databases.Missing()
		if len(missing) == 0 && !a.awaitsComparison() && (a.Config.DBDir == "" || len(a.Databases.Names()) > 0) {
			break
		}
		if !told {
			a.Shared.Logger.Info("the application is started once its databases' copies are there", "databases", missing)
		}
		if !backoff.Sleep(ctx, catalog.WritablePollInterval) {
			return
		}
	}
	a.child.Want(a.born())
	close(a.begun)
}

// mayCreate reports whether this node is the primary and the application may create databases. When hosts bootstrap
// together, their files are compared first.
func (a *Supervisor) mayCreate() bool {
	return a.Cluster.Role() == cluster.RolePrimary && (a.Config.Expect < 2 || a.Roles.Opened())
}

// awaitsComparison reports whether the hosts bootstrap together and a file here is not part of the cluster yet. A write
// would make equal files differ, or fail because the file is locked.
func (a *Supervisor) awaitsComparison() bool {
	return a.Config.Expect > 1 && slices.ContainsFunc(a.Databases.Names(), func(name string) bool {
		return a.Shared.TXLog.Last(name).IsZero()
	})
}

// awaitPart waits for a moment until this node is a follower, or primary with its databases
// open, so that an application that is to be restarted at a promotion isn't right after its
// start. It returns false when ctx ends.
func (a *Supervisor) awaitPart(ctx context.Context) bool {
	wait, cancel := context.WithTimeout(ctx, partWait)
	defer cancel()
	for a.Cluster.Role() != cluster.RoleFollower && !a.Roles.Opened() {
		if !backoff.Sleep(wait, catalog.WritablePollInterval) {
			return ctx.Err() == nil
		}
	}
	return true
}

// Primary gives the application that has a life for each term this one's, once the databases are
// open. Where it lives with the primary's role it is asked to end when ctx ends, which is not
// waited for: the fence must not be late, and waits for its transaction anyway.
func (a *Supervisor) Primary(ctx context.Context) {
	if !a.perTerm() {
		return
	}
	if a.Config.ExecOn == config.ExecPrimary {
		defer a.child.Want(child.Life{})
	} else {
		select {
		case <-a.begun:
		case <-ctx.Done():
			return
		}
	}
	if a.Databases.AwaitWritable(ctx) {
		a.child.Want(in(a.Roles.Session()))
	}
	<-ctx.Done()
}

// Halt stops the application that lives with the primary's role and waits for
// its end, so that a handover finds no writers; Resume starts it again if nothing
// came of that.
func (a *Supervisor) Halt(ctx context.Context) {
	if a.child == nil || a.Config.ExecOn != config.ExecPrimary {
		return
	}
	if err := a.child.Halt(ctx); err != nil {
		a.Shared.Logger.Warn("hand over while the application runs still", "error", err)
	}
}

// Resume starts it again in the term that goes on.
func (a *Supervisor) Resume() {
	if a.child == nil || a.Config.ExecOn != config.ExecPrimary {
		return
	}
	t := a.Roles.Session()
	life := in(t)
	if a.child.Want(life); in(t) != life { // it has ended meanwhile, and said so already
		a.child.Want(child.Life{})
	}
}
