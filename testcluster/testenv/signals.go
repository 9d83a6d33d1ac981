package testenv

import (
	"os"
	"os/signal"
	"strings"
	"syscall"
	"testing"
)

// Tests send SIGHUP and SIGINT to their child processes. nohup and a script's background jobs ignore those signals, children
// inherit that, and a shell cannot even trap them then. A caught signal is not inherited, so a test binary catches and discards
// them instead. The Go runtime already catches SIGQUIT.
func init() {
	// A test binary that a test starts as another program, with a command as its first argument, must behave like that program.
	runsCommand := len(os.Args) > 1 && !strings.HasPrefix(os.Args[1], "-")
	if !testing.Testing() || runsCommand {
		return
	}
	for _, s := range []os.Signal{syscall.SIGHUP, syscall.SIGINT} {
		if signal.Ignored(s) {
			signal.Notify(make(chan os.Signal, 1), s)
		}
	}
}
