package cli

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"time"
)

const (
	// throttleAfter is how many times an identical log record is written before its repetitions are suppressed.
	throttleAfter = 3
	// minSuppression is how long a repeated log record is suppressed the first time. Each later period is twice
	// as long, up to maxSuppression.
	minSuppression = time.Minute
	maxSuppression = time.Hour
	// maxTrackedRecords limits how many distinct log records are tracked for repetition. At the limit, all
	// counts are discarded.
	maxTrackedRecords = 1000
)

// throttleHandler is a [slog.Handler] that suppresses identical records, so that an operation that fails every
// two seconds does not flood the log. A record that keeps recurring is logged at growing intervals, with the
// number of suppressed repetitions in its "repeated" attribute. Debug records are never suppressed.
type throttleHandler struct {
	slog.Handler
	// keyPrefix encodes the attributes and groups from WithAttrs and WithGroup. It keeps equal messages from
	// loggers with different attributes from being mistaken for repetitions.
	keyPrefix string
	state     *throttleState
}

// throttleState is shared by a handler and the handlers derived from it.
type throttleState struct {
	mu    sync.Mutex
	lines map[string]*repeatState // guarded by mu
}

// repeatState tracks the repetitions of one log record.
type repeatState struct {
	// The count field is the number of times that a log message has occurred. Once throttling has started, it
	// covers only the occurrences since the message was last let through.
	count int
	// until is the time until which repetitions of this log record are suppressed. It is zero before
	// suppression starts.
	until time.Time
	// next is the length of the next period in which this log message is suppressed. It doubles each time, up
	// to a limit.
	next time.Duration
	last time.Time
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

// allow reports whether a log record should be written, and how many of its repetitions were suppressed since
// it was last written. A record that has not occurred for maxSuppression counts as new. The line argument is
// the key that identifies the record.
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
	// This log message has just reached the limit for repetitions. Write it once more, and then start
	// suppressing it.
	case l.until.IsZero():
	case now.Before(l.until):
		return 0, false
	default:
		suppressed = l.count - 1
	}
	l.count, l.until, l.next = 0, now.Add(l.next), min(2*l.next, maxSuppression)
	return suppressed, true
}
