package rootowned

import (
	"context"
	"log/slog"
)

// Logger returns a logger that adds an "advice" attribute with a chown command to warnings and errors caused
// by root-owned files. Most parts of a node log "permission denied" and retry instead of returning the error,
// so [Advisor.Explain] would never see it.
func (a Advisor) Logger(log *slog.Logger) *slog.Logger { return slog.New(handler{log.Handler(), a}) }

type handler struct {
	slog.Handler
	advisor Advisor
}

// Handle implements [slog.Handler].
func (h handler) Handle(ctx context.Context, r slog.Record) error {
	advice := ""
	if r.Level >= slog.LevelWarn {
		r.Attrs(func(attr slog.Attr) bool {
			if err, ok := attr.Value.Any().(error); ok {
				advice = h.advisor.advice(err)
			}
			return advice == ""
		})
	}
	if advice != "" {
		r = r.Clone()
		r.AddAttrs(slog.String("advice", advice))
	}
	return h.Handler.Handle(ctx, r)
}

// WithAttrs implements [slog.Handler].
func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return handler{h.Handler.WithAttrs(attrs), h.advisor}
}

// WithGroup implements [slog.Handler].
func (h handler) WithGroup(name string) slog.Handler {
	return handler{h.Handler.WithGroup(name), h.advisor}
}
