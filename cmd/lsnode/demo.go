//go:build linux && cgo

package main

import (
	"context"

	"github.com/lsnode/lsnode/cmd/lsnode/internal/cli"
	"github.com/lsnode/lsnode/testcluster/demo"
)

// demoCommands connects "lsnode demo" to its implementation in testcluster.
func demoCommands() cli.Demo {
	return cli.Demo{
		Run: func(ctx context.Context, o cli.DemoOptions) error {
			return demo.Run(ctx, demo.Options{
				Binary: o.Binary, Out: o.Out, Terminal: o.Terminal, Two: o.Two, Keep: o.Keep, Dir: o.Dir,
			})
		},
		App: demo.App,
	}
}
