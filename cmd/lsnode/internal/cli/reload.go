//go:build linux && cgo

package cli

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/lsnode/lsnode/node"
)

// reloadOnHangup starts a goroutine that rereads the configuration on each SIGHUP and sends it on the returned
// channel. The command line and environment stay the same, but files are read again. An invalid configuration
// is logged and ignored. If the SIGHUP means that the node's terminal has closed, the goroutine calls stopNode
// instead.
//
// The returned function stops the goroutine and waits for it to exit.
func (a *app) reloadOnHangup(ctx context.Context, cfg node.Config, stopNode func()) (configs <-chan node.Config, end func()) {
	hadTerminal := isTerminal(a.err)
	log := cfg.Logger
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGHUP)
	ctx, cancel := context.WithCancel(ctx)
	out, done := make(chan node.Config), make(chan struct{})
	go func() {
		defer close(done)
		for {
			select {
			case <-signals:
			case <-ctx.Done():
				return
			}
			if hadTerminal && !isTerminal(a.err) {
				stopNode()
				return
			}
			cfg, level, err := a.rereadConfig()
			if err != nil {
				log.Error("configuration reload failed; keeping the current configuration", "error", err)
				continue
			}
			if level != a.level {
				log.Info("log level changed", "from", a.level, "to", level)
			}
			a.setLevel(level)
			select {
			case out <- cfg:
			case <-ctx.Done():
				return
			}
		}
	}()
	return out, func() {
		signal.Stop(signals)
		cancel()
		<-done
	}
}

// rereadConfig parses the command line, environment and configuration file again, and validates the result.
func (a *app) rereadConfig() (cfg node.Config, level string, err error) {
	again := &app{ctx: a.ctx, program: a.program, out: a.out, err: a.err, settings: &settings{environ: a.settings.environ},
		installed: a.installed}
	_, parsed, err := again.parse(a.args)
	if err != nil {
		return node.Config{}, "", err
	}
	if cfg, err = parsed.node(again); err != nil {
		return node.Config{}, "", err
	}
	return cfg, again.level, cfg.Validate()
}
