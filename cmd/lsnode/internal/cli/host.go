//go:build linux && cgo

package cli

import (
	"context"
	"errors"
	"sync"

	"github.com/mattn/go-sqlite3"

	"github.com/lsnode/lsnode/cmd/lsnode/internal/reaper"
	"github.com/lsnode/lsnode/internal/optional/app/child"
	"github.com/lsnode/lsnode/internal/sys/maxprocs"
	"github.com/lsnode/lsnode/node"
)

// nodeConfig is the configuration of a node. Client-only builds cannot import package node, so client.go
// declares a stub of this type for them.

type nodeConfig = node.Config

// runNode runs a node until it stops or ctx is canceled. Meanwhile it adapts GOMAXPROCS and garbage collection
// to the load. If lsnode is PID 1, it also reaps orphaned processes.
func runNode(ctx context.Context, cfg node.Config) error {
	adapting, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { maxprocs.Adapt(adapting) })
	wg.Go(func() { maxprocs.PaceGC(adapting) })
	wg.Go(func() { reaper.Orphans(adapting) })
	defer wg.Wait()
	defer stop()
	return node.Run(ctx, cfg)
}

// node returns the node configuration of a parsed "run" or "join" command.
func (p *parsed) node(a *app) (node.Config, error) {
	if p.Selected().Name == "join" {
		return p.cli.Join.node(a)
	}
	return p.cli.Run.node(a)
}

// childStatus reports whether err is caused by the exit of a child command (--exec or "lsnode once"), and
// returns that command's exit status.
func childStatus(err error) (status int, ended bool) {
	if e, ok := errors.AsType[*child.Ended](err); ok {
		return e.Status, true
	}
	return 0, false
}

// misconfigured reports whether err is caused by an invalid node configuration.
func misconfigured(err error) bool { return errors.Is(err, node.ErrConfig) }

func sqliteVersion() string {
	version, _, _ := sqlite3.Version()
	return version
}

// onlyClient is true in a build that cannot run a node.
const onlyClient = false
