//go:build !linux || !cgo

package cli

import (
	"context"
	"fmt"
	"runtime"

	"github.com/alecthomas/kong"
)

// Running a node requires Linux and cgo, for SQLite. A build without them is only a client of remote nodes and
// archives. In such a build, a stub replaces the commands that depend on the node's code.

type (
	runCmd        = hostCmd
	joinCmd       = hostCmd
	onceCmd       = hostCmd
	onPrimaryCmd  = hostCmd
	extensionCmd  = hostCmd
	registerCmd   = hostCmd
	releaseCmd    = hostCmd
	quarantineCmd = hostCmd
	undoCmd       = hostCmd
	recoverCmd    = hostCmd
	configCmd     = hostCmd
	setupCmd      = hostCmd
	demoCmd       = hostCmd
	demoAppCmd    = hostCmd
	guardCmd      = hostCmd
	sqlWorkerCmd  = hostCmd
	tokenNewCmd   = hostCmd
	nodeConfig    struct{}
)

// hostCmd is the stub for a command that a client-only build does not support.
type hostCmd struct {
	Args []string `arg:"" optional:"" passthrough:"" help:"The command's arguments on Linux."`
}

// Run returns an error that explains why this build lacks the command and how to get a build that has it.
func (hostCmd) Run(ctx *kong.Context) error {
	const works = "restore, archive, and commands for a remote node, such as status --http, work in this build"
	if runtime.GOOS == "linux" {
		return fmt.Errorf("%s: this binary was built without a C compiler and does not include SQLite; "+
			"install a compiler (gcc and libc6-dev on Debian) and rebuild; %s",
			ctx.Selected().Path(), works)
	}
	command := ctx.Selected().Path()
	if command == "run" {
		command += " --db app=/srv/app/app.db --http 0.0.0.0:7480"
	}
	return fmt.Errorf("%s requires Linux, and this is %s. To run it in a container with the databases in ./data, "+
		"in a clone of lsnode:\n  docker build --target lsnode -t lsnode .\n"+
		"  docker run --rm -p 7480:7480 -v \"$PWD/data:/srv/app\" lsnode %s\n%s", ctx.Selected().Path(),
		runtime.GOOS, command, works)
}

func runNode(context.Context, nodeConfig) error { return nil }

func childStatus(error) (status int, ended bool) { return 0, false }

func dieFromInterrupt() {}

func misconfigured(error) bool { return false }

func sqliteVersion() string { return "none" }

const onlyClient = true

func inheritedURLs(string) ([]string, error) { return nil, nil }

// parseVariable splits the value of a variable in the installed service's environment. This build lacks the node's flags, so it
// knows only the lists that its own commands read.
func parseVariable(name, value string) []string {
	switch name {
	case "archive":
		return splitURLs(value)
	case "archive-identity":
		return splitList(value)
	}
	return []string{value}
}
