//go:build linux && cgo

package cli

import (
	"fmt"
	"os"
)

type demoCmd struct {
	Two  bool   `help:"Show two hosts whose archive is the third voter, in place of three nodes."`
	Keep bool   `help:"Leave the nodes' files, and say where they are."`
	Dir  string `help:"Put the nodes' files into this new directory. Default: a temporary one." placeholder:"DIR"`
}

// Run implements "lsnode demo".
func (c *demoCmd) Run(a *app) error {
	binary, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find this program, to start it as several nodes: %w", err)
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
