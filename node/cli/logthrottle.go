package cli

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"time"
)

const (
	// throttleAfter is how many times a record is logged before its repetitions are suppressed.
	throttleAfter = 3
	// minSuppression is how long a repeated log record is suppressed the first time. Each later period is twice
	// as long, up to maxSuppression.
	minSuppression = time.Minute
	maxSuppression = time.Hour
	// maxTrackedRecords limits how many distinct log records are tracked for repetition. At the limit, all
	// counts are discarded.
	maxTrackedRecords = 1000
)

// throttleHandler is a [slog.Handler] that suppresses identical records, so that an operation that fails
// every two seconds does not flood the log. When the record is next logged, its "repeated" attribute holds
// the number of suppressed repetitions. Debug records are never suppressed.
type throttleHandler struct {
	slog.Handler
	// keyPrefix is this handler's attributes and groups as text. Repeated records are recognized by a key that
	// starts with it.
	keyPrefix string
	state     *throttleState
}

// throttleState is shared by a handler and the handlers derived from it.
type throttleState struct {
	mu    sync.Mutex
	lines map[string]*repeatState // guarded by mu
}

// repeatState tracks the repetitions of one record.
type repeatState struct {
	// count is the number of times that the record has occurred since its latest suppression period began.
	// Before the first period, it counts all occurrences.
	count int
	until time.Time     // End of the suppression period; zero if the record was never suppressed.
	next  time.Duration // length of the next suppression period
	last  time.Time
}

func newThrottleHandler(to slog.Handler) slog.Handler {
	return &throttleHandler{Handler: to, state: &throttleState{lines: map[string]*repeatState{}}}
}

// WithAttrs implements [slog.Handler].
func (c *throttleHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	next := *c
	next.Handler = c.Handler.WithAttrs(attrs)
	for _, a := range attrs {
		next.keyPrefix += attrKey(a)
	}
	return &next
}

// WithGroup implements [slog.Handler].
func (c *throttleHandler) WithGroup(name string) slog.Handler {
	next := *c
	next.Handler, next.keyPrefix = c.Handler.WithGroup(name), c.keyPrefix+name+"."
	return &next
}

// Handle implements [slog.Handler].
func (c *throttleHandler) Handle(ctx context.Context, r slog.Record) error {
	if r.Level < slog.LevelInfo {
		return c.Handler.Handle(ctx, r)
	}
	var key strings.Builder
	key.WriteString(c.keyPrefix + r.Message)
	r.Attrs(func(a slog.Attr) bool {
		key.WriteString(attrKey(a))
		return true
	})
	suppressed, pass := c.state.allow(key.String(), r.Time)
	if !pass {
		return nil
	}
	if suppressed > 0 {
		r = r.Clone()
		r.AddAttrs(slog.Int("repeated", suppressed))
	}
	return c.Handler.Handle(ctx, r)
}

// attrKey returns the text that attribute a adds to the key by which repeated records are recognized. It
// returns "" for a duration, so records that differ only in an elapsed time or a retry delay count as
// identical.
func attrKey(a slog.Attr) string {
	if a.Value.Resolve().Kind() == slog.KindDuration {
		return ""
	}
	return " " + a.Key + "=" + a.Value.String()
}

// allow reports whether a record should be logged, and how many repetitions were suppressed since it was
// last logged. line is the key that identifies the record.
func (s *throttleState) allow(line string, now time.Time) (suppressed int, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.lines[line]
	if l == nil || now.Sub(l.last) > maxSuppression {
		if len(s.lines) >= maxTrackedRecords {
			clear(s.lines)
		}
		l = &repeatState{next: minSuppression}
		s.lines[line] = l
	}
	l.last = now
	l.count++
	switch {
	case l.until.IsZero() && l.count < throttleAfter:
		return 0, true
	case l.until.IsZero(): // This is occurrence number throttleAfter: log it, and start suppressing.
	case now.Before(l.until):
		return 0, false
	default:
		suppressed = l.count - 1
	}
	l.count, l.until, l.next = 0, now.Add(l.next), min(2*l.next, maxSuppression)
	return suppressed, true
}
