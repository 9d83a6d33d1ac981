//go:build linux && cgo

package cli

import (
	"fmt"
	"os"
)

type demoCmd struct {
	Two  bool   `help:"Use two nodes and an archive as the third voter, instead of three nodes."`
	Keep bool   `help:"Keep the nodes' files and print their location."`
	Dir  string `help:"Create the nodes' files in this new directory. Default: a temporary directory." placeholder:"DIR"`
}

// Run implements "lsnode demo".
func (c *demoCmd) Run(a *app) error {
	binary, err := os.Executable()
	if err != nil {
		return fmt.Errorf("locate the lsnode binary: %w", err)
	}
	return a.program.Demo.Run(a.ctx, DemoOptions{
		Binary: binary, Out: a.out, Terminal: isTerminal(a.out), Two: c.Two, Keep: c.Keep, Dir: c.Dir,
	})
}

type demoAppCmd struct {
	Args []string `arg:"" optional:""`
}

// Run implements "lsnode demo-app", which the demo starts.
func (c *demoAppCmd) Run(a *app) error { return a.program.Demo.App(c.Args) }
