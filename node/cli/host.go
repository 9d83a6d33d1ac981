//go:build linux && cgo

package cli

import (
	"context"
	"errors"
	"sync"

	"github.com/mattn/go-sqlite3"

	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/node/child"
	"github.com/lsnode/lsnode/node/internal/host/maxprocs"
	"github.com/lsnode/lsnode/node/internal/host/reaper"
)

// What the rest of the command line needs of the packages that run a node is in this
// file; client.go has it for programs without them.

type nodeConfig = node.Config

// runNode runs a node until ctx ends, on as many processors as it has work for.
func runNode(ctx context.Context, cfg node.Config) error {
	adapting, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { maxprocs.Adapt(adapting) })
	wg.Go(func() { reaper.Orphans(adapting) })
	defer wg.Wait()
	defer stop()
	return node.Run(ctx, cfg)
}

// node returns the configuration of the node that the command line is to run.
func (p *parsed) node(a *app) (node.Config, error) {
	if p.Selected().Name == "join" {
		return p.cli.Join.node(a)
	}
	return p.cli.Run.node(a)
}

// childStatus returns the exit status of the application under --exec, if it is its end
// that err tells of.
func childStatus(err error) (status int, ended bool) {
	if e, ok := errors.AsType[*child.Ended](err); ok {
		return e.Status, true
	}
	return 0, false
}

// misconfigured tells whether err is about what a node was told.
func misconfigured(err error) bool { return errors.Is(err, node.ErrConfig) }

func sqliteVersion() string {
	version, _, _ := sqlite3.Version()
	return version
}

// onlyClient is true in a program that can't run a node.
const onlyClient = false
