package cli

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"time"
)

const (
	// calmAfter is how often one line may come before it is held back.
	calmAfter = 3
	// calmFirst and calmMost bound how long it is held back then, longer each time.
	calmFirst = time.Minute
	calmMost  = time.Hour
	// calmKept bounds the lines that are remembered.
	calmKept = 1000
)

// calm is a handler that holds lines back which say the same again and again: what fails every
// two seconds for a day is one fault. The next one that is let through says how many were not.
type calm struct {
	slog.Handler
	within string // attributes and groups that all lines of this handler have
	seen   *seen
}

// seen is what the handlers of one log have in common.
type seen struct {
	mu    sync.Mutex
	lines map[string]*repeated // guarded by mu
}

// repeated is one line.
type repeated struct {
	count int           // since it was last let through, or begun
	until time.Time     // it is held back; zero: it is not
	next  time.Duration // for how long then
	last  time.Time
}

func calmly(to slog.Handler) slog.Handler {
	return &calm{Handler: to, seen: &seen{lines: map[string]*repeated{}}}
}

// WithAttrs implements [slog.Handler].
func (c *calm) WithAttrs(attrs []slog.Attr) slog.Handler {
	next := *c
	next.Handler = c.Handler.WithAttrs(attrs)
	for _, a := range attrs {
		next.within += textOf(a)
	}
	return &next
}

// WithGroup implements [slog.Handler].
func (c *calm) WithGroup(name string) slog.Handler {
	next := *c
	next.Handler, next.within = c.Handler.WithGroup(name), c.within+name+"."
	return &next
}

// Handle implements [slog.Handler].
func (c *calm) Handle(ctx context.Context, r slog.Record) error {
	if r.Level < slog.LevelInfo {
		return c.Handler.Handle(ctx, r)
	}
	var key strings.Builder
	key.WriteString(c.within + r.Message)
	r.Attrs(func(a slog.Attr) bool {
		key.WriteString(textOf(a))
		return true
	})
	held, pass := c.seen.pass(key.String(), r.Time)
	if !pass {
		return nil
	}
	if held > 0 {
		r = r.Clone()
		r.AddAttrs(slog.Int("repeated", held))
	}
	return c.Handler.Handle(ctx, r)
}

// textOf is what tells one line from another: how long something took, or is waited for, does not.
func textOf(a slog.Attr) string {
	if a.Value.Resolve().Kind() == slog.KindDuration {
		return ""
	}
	return " " + a.Key + "=" + a.Value.String()
}

// pass tells whether a line is let through, and how many were held back before it.
func (s *seen) pass(line string, now time.Time) (held int, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.lines[line]
	if l == nil || now.Sub(l.last) > calmMost {
		if len(s.lines) >= calmKept {
			clear(s.lines)
		}
		l = &repeated{next: calmFirst}
		s.lines[line] = l
	}
	l.last = now
	l.count++
	switch {
	case l.until.IsZero() && l.count < calmAfter:
		return 0, true
	case l.until.IsZero(): // the last one that comes at once
	case now.Before(l.until):
		return 0, false
	default:
		held = l.count - 1
	}
	l.count, l.until, l.next = 0, now.Add(l.next), min(2*l.next, calmMost)
	return held, true
}
