//go:build linux && cgo

package cli

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/lsnode/lsnode/node"
)

// reloads sends the configuration anew each time that this process gets SIGHUP:
// from the same command line and environment, and the files as they are by then. end
// ends that and waits for it. If the signal says that the terminal is gone in which
// the node runs, it calls leave instead.
func (a *app) reloads(ctx context.Context, cfg node.Config, leave func()) (configs <-chan node.Config, end func()) {
	person := isTerminal(a.err)
	log := cfg.Logger
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGHUP)
	ctx, cancel := context.WithCancel(ctx)
	out, done := make(chan node.Config), make(chan struct{})
	go func() { // end waits for it
		defer close(done)
		for {
			select {
			case <-signals:
			case <-ctx.Done():
				return
			}
			if person && !isTerminal(a.err) {
				leave()
				return
			}
			cfg, level, err := a.reread()
			if err != nil {
				log.Error("read the configuration again: this node goes on with the one that it has", "error", err)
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

// reread reads the whole configuration once more.
func (a *app) reread() (cfg node.Config, level string, err error) {
	again := &app{ctx: a.ctx, program: a.program, out: a.out, err: a.err, settings: &settings{environ: a.settings.environ}}
	_, parsed, err := again.parse(a.args)
	if err != nil {
		return node.Config{}, "", err
	}
	if cfg, err = parsed.node(again); err != nil {
		return node.Config{}, "", err
	}
	return cfg, again.level, cfg.Validate()
}
