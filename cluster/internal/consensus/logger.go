package consensus

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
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

// peerMessages lists prefixes of errors about a single peer. A planned restart causes them too, so they
// become warnings only after they have recurred for peerPatience.
var peerMessages = []string{"failed to heartbeat to", "failed to appendEntries to", "failed to make requestVote RPC",
	"failed to pipeline appendEntries", "failed to start pipeline replication to", "failed to send snapshot to",
	"peer has newer term", "failed to decode incoming command", "failed to flush response"}

const peerPatience = 2 * time.Minute

// series describes the recurrences of a message: when the first and the last one were forwarded.
type series struct{ first, last time.Time }

// logSink forwards Raft's log messages to slog.
type logSink struct {
	logger *slog.Logger

	mu   sync.Mutex
	seen map[string]series // by message and peer; guarded by mu
}

// newLogger returns a logger that demotes the Raft library's messages, because they rarely need an operator's
// attention. Errors become warnings, warnings become info, and the rest becomes debug. Some routine messages
// always become debug.
func newLogger(to *slog.Logger) hclog.Logger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Output: io.Discard})
	l.RegisterSink(&logSink{logger: to.With("part", "raft"), seen: make(map[string]series)})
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
	begins := func(prefix string) bool { return strings.HasPrefix(msg, prefix) }
	// A leader that lacks an entry sends a snapshot instead, and a node that stops closes its own connections.
	harmless := msg == "failed to get log" && slices.Contains(args, any(raft.ErrLogNotFound)) ||
		slices.ContainsFunc(args, func(arg any) bool {
			err, _ := arg.(error)
			return errors.Is(err, raft.ErrTransportShutdown) || errors.Is(err, net.ErrClosed)
		})
	if harmless || aboutArchive(args) || slices.ContainsFunc(routineMessages, begins) {
		to = slog.LevelDebug
	}
	if to > slog.LevelDebug {
		lasted, repeated := s.note(msg, args)
		if repeated {
			return
		}
		if lasted < peerPatience && slices.ContainsFunc(peerMessages, begins) {
			to = slog.LevelInfo
		}
	}
	ctx := context.Background()
	if !s.logger.Enabled(ctx, to) {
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

// note records a message. It returns how long the same message about the same peer has been recurring, and whether
// it was forwarded within repeatInterval.
func (s *logSink) note(msg string, args []any) (lasted time.Duration, repeated bool) {
	key := msg
	for i := 0; i+1 < len(args); i += 2 {
		if args[i] == "peer" || args[i] == "id" {
			key += fmt.Sprint(" ", args[i+1])
		}
	}
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	seen := s.seen[key]
	if now.Sub(seen.last) < repeatInterval {
		return 0, true
	}
	if len(s.seen) > 1000 { // limit memory use as peers change
		clear(s.seen)
	}
	if now.Sub(seen.last) > 3*repeatInterval {
		seen.first = now
	}
	s.seen[key] = series{seen.first, now}
	return now.Sub(seen.first), false
}
