// Package logtest captures log output, so that tests can wait for events that are not observable in any
// other way.
package logtest

import (
	"log/slog"
	"strings"
	"sync"
)

// Log records log lines. The zero value is ready to use, and it is safe for concurrent use.
type Log struct {
	mu    sync.Mutex
	lines []string // guarded by mu
}

// Logger returns a logger that records messages of all levels in l.
func (l *Log) Logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(l, &slog.HandlerOptions{Level: slog.LevelDebug}))
}

// Write records b as one log line. It implements [io.Writer].
func (l *Log) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, string(b))
	return len(b), nil
}

// Contains reports whether some line contains all of the given texts.
func (l *Log) Contains(texts ...string) bool { return l.Count(texts...) > 0 }

// Count returns the number of lines that contain all of the given texts.
func (l *Log) Count(texts ...string) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
lines:
	for _, line := range l.lines {
		for _, text := range texts {
			if !strings.Contains(line, text) {
				continue lines
			}
		}
		n++
	}
	return n
}
