package cli

import (
	"context"
	"io"
	"os"
	"os/signal"
	"syscall"
	_ "time/tzdata" // container images may have no time zone database
)

// Program holds what only the main package can provide.
type Program struct {
	// Release is the version set by the linker. If it is empty, the version comes from the build information.
	Release string
	// Demo implements "lsnode demo". The demo lives under testcluster, which non-test code under node must not
	// import, so package main passes it in.
	Demo Demo
}

// Demo implements the two demo commands. Client-only builds leave both functions nil.
type Demo struct {
	// Run runs the demo to its end, or until ctx is canceled.
	Run func(ctx context.Context, o DemoOptions) error
	// App implements "lsnode demo-app": a sample application that writes to or reads from the database. The
	// demo starts it as a child process.
	App func(args []string) error
}

// DemoOptions are the settings of one run of the demo.
type DemoOptions struct {
	Binary   string    // path of the lsnode binary that runs the nodes
	Out      io.Writer // receives the demo's output
	Terminal bool      // True if Out is a terminal.
	Two      bool      // run two nodes, with the archive as third voter, instead of three nodes
	Keep     bool      // keep the nodes' files even if the demo succeeds
	Dir      string    // new directory for the nodes' files; empty for a temporary one
}

// Main runs the command that os.Args specifies and returns its exit status. If a user's command under "once" or
// "on-primary" has died from SIGINT, this process does too.
func Main(p Program) int {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	// After the first signal, restore the default handling, so that a second signal ends the process.
	context.AfterFunc(ctx, stop)
	a := &app{ctx: ctx, in: os.Stdin, out: os.Stdout, err: os.Stderr, settings: &settings{environ: os.Environ()},
		runNode: runNode, program: p, installed: packagePaths}
	status := a.main(os.Args[1:])
	// After Ctrl-C, a shell continues its script unless the current command dies from SIGINT.
	if a.interrupted && status == 128+int(syscall.SIGINT) {
		dieFromInterrupt()
	}
	return status
}
