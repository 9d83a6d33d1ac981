package cli

import (
	"io"
	stdlog "log"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/term"

	"github.com/lsnode/lsnode/internal/sys/logwriter"
)

// setLevel sets the minimum level of all loggers that [app.logger] returns.
func (a *app) setLevel(name string) {
	a.level = name
	var level slog.Level
	if err := level.UnmarshalText([]byte(name)); err != nil {
		level = slog.LevelInfo // Should not happen: the flag parser has validated the name.
	}
	a.logLevel.Set(level)
}

// logger returns a logger that writes to standard error, as text on a terminal and as JSON otherwise. Repeated
// records are throttled, except at debug level.
func (a *app) logger() *slog.Logger {
	options := &slog.HandlerOptions{Level: &a.logLevel, ReplaceAttr: withUnits}
	if !isTerminal(a.err) {
		return slog.New(newThrottleHandler(slog.NewJSONHandler(a.err, options)))
	}
	options.ReplaceAttr = func(groups []string, attr slog.Attr) slog.Attr {
		if len(groups) == 0 && attr.Key == slog.TimeKey {
			attr.Value = slog.StringValue(attr.Value.Time().Format("15:04:05.000"))
		}
		return attr
	}
	return slog.New(newThrottleHandler(slog.NewTextHandler(a.err, options)))
}

// withUnits formats durations as strings such as "1.5s". In JSON they would otherwise be bare numbers.
func withUnits(_ []string, attr slog.Attr) slog.Attr {
	if attr.Value.Kind() == slog.KindDuration {
		attr.Value = slog.StringValue(attr.Value.Duration().String())
	}
	return attr
}

// unblockStderr makes writes to a.err non-blocking, so that a slow or absent log reader cannot stall this
// process. Lines that cannot be written are dropped, and their number is logged later.
func (a *app) unblockStderr() {
	// By default, a write to standard error with no reader kills the process with SIGPIPE. Use Notify rather
	// than Ignore, because children inherit ignored signals.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	var log *slog.Logger
	own := a.err == io.Writer(os.Stderr)
	a.err = logwriter.New(a.err, func(lines int) {
		log.Warn("log lines were dropped because the output was blocked or could not be written", "lines", lines)
	})
	if log = a.logger(); own {
		redirectStandardLog(log)
	}
}

// redirectStandardLog turns the lines of package log into warnings. Libraries write to it directly, as net/http does
// when an application sends bytes on an idle connection.
func redirectStandardLog(to *slog.Logger) {
	stdlog.SetFlags(0)
	stdlog.SetOutput(slog.NewLogLogger(to.Handler(), slog.LevelWarn).Writer())
}

// restoreStderr undoes unblockStderr. It waits briefly for buffered messages to be written.
func (a *app) restoreStderr() {
	if w, ok := a.err.(*logwriter.Writer); ok {
		a.err = w.To()
		_ = w.Close() // Close never fails
	}
}

func isTerminal(w io.Writer) bool {
	if d, ok := w.(*logwriter.Writer); ok {
		w = d.To()
	}
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}
