package consensus

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/lsnode/lsnode/cluster/archivevoter"
)

// repeatInterval is how long duplicates of a Raft log message are suppressed, except at debug level. Without
// this limit, every failed heartbeat would be logged.
const repeatInterval = 10 * time.Second

// routineMessages lists prefixes of messages that occur at every start or join. They are logged at debug
// level because their outcome is reported elsewhere.
var routineMessages = []string{"heartbeat timeout reached", "appendEntries rejected, sending older logs",
	"failed to get previous log"}

// logSink forwards Raft's log messages to slog.
type logSink struct {
	logger *slog.Logger

	mu   sync.Mutex
	last map[string]time.Time // when each message was last forwarded; guarded by mu
}

// newLogger returns a logger that demotes the Raft library's messages, because they rarely need an operator's
// attention. Errors become warnings, warnings become info, and the rest becomes debug. Some routine messages
// always become debug.
func newLogger(to *slog.Logger) hclog.Logger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Output: io.Discard})
	l.RegisterSink(&logSink{logger: to.With("part", "raft"), last: make(map[string]time.Time)})
	return l
}

// Accept implements [hclog.SinkAdapter].
func (s *logSink) Accept(_ string, level hclog.Level, msg string, args ...any) {
	to := slog.LevelDebug
	switch level {
	case hclog.Error:
		to = slog.LevelWarn
	case hclog.Warn:
		to = slog.LevelInfo
	}
	if aboutArchive(args) || slices.ContainsFunc(routineMessages,
		func(begin string) bool { return strings.HasPrefix(msg, begin) }) {
		to = slog.LevelDebug
	}
	ctx := context.Background()
	if !s.logger.Enabled(ctx, to) || to > slog.LevelDebug && s.isRepeated(msg, args) {
		return
	}
	for i := range args {
		if text, ok := args[i].(fmt.Stringer); ok { // Log values such as Raft's structs in their String form.
			args[i] = text.String()
		}
	}
	s.logger.Log(ctx, to, msg, args...)
}

// aboutArchive reports whether the arguments of a Raft log message name the archive voter, a fallback voter
// that is emulated in object storage. Such messages are noise: while the hosts form a quorum by themselves,
// requests to that voter deliberately block or fail. Its real failures are reported elsewhere.
func aboutArchive(args []any) bool {
	for _, arg := range args {
		switch arg := arg.(type) {
		case raft.ServerID:
			return archivevoter.Is(string(arg))
		case raft.ServerAddress:
			return archivevoter.Is(string(arg))
		case raft.Server:
			return archivevoter.Is(string(arg.ID))
		}
	}
	return false
}

// isRepeated reports whether the same message about the same peer was forwarded within repeatInterval.
func (s *logSink) isRepeated(msg string, args []any) bool {
	key := msg
	for i := 0; i+1 < len(args); i += 2 {
		if args[i] == "peer" || args[i] == "id" {
			key += fmt.Sprint(" ", args[i+1])
		}
	}
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.Sub(s.last[key]) < repeatInterval {
		return true
	}
	if len(s.last) > 1000 { // limit memory use as peers change
		clear(s.last)
	}
	s.last[key] = now
	return false
}
