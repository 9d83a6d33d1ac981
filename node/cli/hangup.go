package cli

import (
	"context"
	"os/signal"
	"syscall"
)

// hangsUp has the signal of a terminal that is closed end a command in good order, as SIGTERM does, unless it
// was to go on without one (nohup). end ends that. For a node the signal means something else, see reloads.
func (a *app) hangsUp(command string) (end func()) {
	if command == "run" || command == "join" || signal.Ignored(syscall.SIGHUP) {
		return func() {}
	}
	a.ctx, end = signal.NotifyContext(a.ctx, syscall.SIGHUP)
	context.AfterFunc(a.ctx, end)
	return end
}
