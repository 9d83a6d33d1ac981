package cli

import (
	"context"
	"os/signal"
	"syscall"
)

// cancelOnHangup makes SIGHUP cancel a.ctx, as SIGTERM does, so that a command stops gracefully when its
// terminal closes. The returned function removes the handler.
//
// No handler is installed if SIGHUP is ignored (nohup), for "run" and "join", which reload their
// configuration on SIGHUP, or for "on-primary", which forwards it.
func (a *app) cancelOnHangup(command string) (end func()) {
	if command == "run" || command == "join" || command == "on-primary" || signal.Ignored(syscall.SIGHUP) {
		return func() {}
	}
	a.ctx, end = signal.NotifyContext(a.ctx, syscall.SIGHUP)
	context.AfterFunc(a.ctx, end)
	return end
}
