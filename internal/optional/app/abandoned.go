package app

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/lsnode/lsnode/internal/optional/app/child"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/symlink"
	"github.com/lsnode/lsnode/node/config"
)

var errReplaced = errors.New("a later restart has replaced this one, whose caller had disconnected")

// abandonment lets a restart replace one whose caller has disconnected. A restart outlives its caller, so that a dropped
// connection does not disturb a deploy. But an operator who interrupts the deploy of a hanging release must be able to go back
// before that deploy times out. A repetition with the same settings waits instead, because the application may be migrating.
type abandonment struct {
	callers    atomic.Int32 // disconnected callers whose restarts of this host have not ended
	successors atomic.Int32 // restarts that wait to replace such a restart
	// target is the release of the running restart, or nil until that has read its settings.
	target atomic.Pointer[release]
}

// release holds the effect of the settings that a restart applies.
type release struct {
	command, worker, health string
	dir, resolvedDir        string
	variables               map[string]string // including the inherited ones, which a repeated setup passes explicitly
}

func releaseOf(cfg config.Config, program child.Program) *release {
	r := &release{command: cfg.Exec, worker: cfg.ExecPrimary, health: cfg.ExecHealth,
		dir: filepath.Clean(cfg.ExecDir), resolvedDir: symlink.Resolve(cfg.ExecDir), variables: map[string]string{}}
	for _, variable := range append(os.Environ(), program.Env...) {
		name, value, _ := strings.Cut(variable, "=")
		r.variables[name] = value
	}
	return r
}

// repeats reports whether r is probably the same release as running, which may be nil. A retried deploy may link the same path
// to a copy of that release, or name the same directory by another path.
func (r *release) repeats(running *release) bool {
	if running == nil {
		return false
	}
	sameDir := r.dir == running.dir || r.resolvedDir == running.resolvedDir
	samePrograms := r.command == running.command && r.worker == running.worker && r.health == running.health
	return sameDir && samePrograms && maps.Equal(r.variables, running.variables)
}

// watch counts the caller as disconnected from the end of ctx until stop is called.
func (b *abandonment) watch(ctx context.Context) (stop func()) {
	cancel := context.AfterFunc(ctx, func() { b.callers.Add(1) })
	return func() {
		if !cancel() {
			b.callers.Add(-1)
		}
	}
}

// abandoned reports whether the running restart has lost its caller.
func (b *abandonment) abandoned() bool { return b.callers.Load() > 0 }

// replaced reports whether the running restart must give up.
func (b *abandonment) replaced() bool { return b.abandoned() && b.successors.Load() > 0 }

// acquire sets restarting, and reports whether it has done so. It waits only for an abandoned restart, until ctx is done.
// It replaces that restart unless next returns the same release.
func (b *abandonment) acquire(ctx context.Context, restarting *atomic.Bool, next func() *release) bool {
	next = sync.OnceValue(next)
	for {
		abandoned := b.abandoned() // first, because the restart ends before its caller stops counting
		if restarting.CompareAndSwap(false, true) {
			b.target.Store(nil)
			return true
		}
		if !abandoned {
			return false
		}
		var replaces int32
		if !next().repeats(b.target.Load()) {
			replaces = 1
		}
		b.successors.Add(replaces)
		again := backoff.Sleep(ctx, restartPollInterval)
		b.successors.Add(-replaces)
		if !again {
			return false
		}
	}
}
