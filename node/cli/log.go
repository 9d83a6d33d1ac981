package cli

import (
	"io"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/term"

	"github.com/lsnode/lsnode/node/internal/host/logwriter"
)

// setLevel has all loggers of this program log from a level on.
func (a *app) setLevel(name string) {
	a.level = name
	var level slog.Level
	if err := level.UnmarshalText([]byte(name)); err != nil {
		level = slog.LevelInfo // the command line takes no other words than those
	}
	a.logLevel.Set(level)
}

// logger logs to standard error: text for people on a terminal, JSON otherwise. What is
// tried again all the time is told less and less often.
func (a *app) logger() *slog.Logger {
	options := &slog.HandlerOptions{Level: &a.logLevel, ReplaceAttr: withUnits}
	if !isTerminal(a.err) {
		return slog.New(calmly(slog.NewJSONHandler(a.err, options)))
	}
	options.ReplaceAttr = func(groups []string, attr slog.Attr) slog.Attr {
		if len(groups) == 0 && attr.Key == slog.TimeKey {
			attr.Value = slog.StringValue(attr.Value.Time().Format("15:04:05.000"))
		}
		return attr
	}
	return slog.New(calmly(slog.NewTextHandler(a.err, options)))
}

// withUnits writes durations as text such as 1.5s: in JSON they would be bare numbers.
func withUnits(_ []string, attr slog.Attr) slog.Attr {
	if attr.Value.Kind() == slog.KindDuration {
		attr.Value = slog.StringValue(attr.Value.Duration().String())
	}
	return attr
}

// detach has this process wait for nobody who reads its messages: what it does for others must not
// depend on that.
func (a *app) detach() {
	// A write to a pipe that nobody reads any more would end it, unless the signal is asked for. To
	// ignore it would pass on to children.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	var log *slog.Logger
	a.err = logwriter.New(a.err, func(lines int) {
		log.Warn("lines of this log are missing: nobody has read them, or they could not be written", "lines", lines)
	})
	log = a.logger()
}

// attach ends that, once the messages are written or have waited for a moment.
func (a *app) attach() {
	if w, ok := a.err.(*logwriter.Writer); ok {
		a.err = w.To()
		_ = w.Close() // it never fails
	}
}

func isTerminal(w io.Writer) bool {
	if d, ok := w.(*logwriter.Writer); ok {
		w = d.To()
	}
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}
