package consensus

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lsnode/lsnode/cluster/mux"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/sys/notify"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// concatMachine is a state machine whose state is the concatenation of its commands.
type concatMachine struct{ text string }

func (s *concatMachine) Apply(_ uint64, command []byte) any { s.text += string(command); return nil }
func (s *concatMachine) Snapshot() ([]byte, error)          { return []byte(s.text), nil }
func (s *concatMachine) Restore(data []byte) error          { s.text = string(data); return nil }

// Awaits reports whether a replication request has blocked on the given node since its last response.
func (c *Consensus) Awaits(node string) bool {
	c.transport.mu.Lock()
	defer c.transport.mu.Unlock()
	return c.transport.waiting[raft.ServerID(node)] != nil
}

// Compact replaces the entire log with a snapshot.
func (c *Consensus) Compact() error {
	options := c.raft.ReloadableConfig()
	options.TrailingLogs = 0
	if err := c.raft.ReloadConfig(options); err != nil {
		return err
	}
	return c.raft.Snapshot().Error()
}

// TestRestartFromSnapshot checks that a restart restores the snapshot and replays the entries after it.
func TestRestartFromSnapshot(t *testing.T) { virtualtest.Run(t, testRestartFromSnapshot) }

func testRestartFromSnapshot(t *testing.T) {
	ctx, cancel := context.WithTimeout(virtualtest.Context(t), 60*time.Second)
	defer cancel()
	credentials, err := secure.NewCredentials(secure.NewToken(), "a")
	if err != nil {
		t.Fatal(err)
	}
	m, err := mux.Listen(ctx, mux.Config{Listen: "127.0.0.1:0", Credentials: credentials})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	dir := virtualtest.TempDir(t)
	for i, want := range []string{"ab", "abab", "ababab"} {
		machine := &concatMachine{}
		c, err := Open(Config{Dir: dir, Mux: m, Machine: machine})
		if err != nil {
			t.Fatal(err)
		}
		if i == 0 {
			if err := c.Bootstrap(ctx); err != nil {
				t.Fatal(err)
			}
		}
		if err := c.StandAlone(); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Lead(ctx); err != nil {
			t.Fatal(err)
		}
		for _, command := range []string{"a", "b"} {
			if _, err := c.Apply(ctx, []byte(command)); err != nil {
				t.Fatal(err)
			}
			if command == "a" {
				if err := c.raft.Snapshot().Error(); err != nil {
					t.Fatal(err)
				}
			}
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
		if machine.text != want {
			t.Errorf("start %d: %q, want %q", i, machine.text, want)
		}
	}
}

func TestRestoreIsBounded(t *testing.T) {
	testenv.Extended(t, "is slow")
	machine := &concatMachine{text: "kept"}
	endless := io.NopCloser(io.LimitReader(zeros{}, maxSnapshot+10))
	if err := (&fsm{machine: machine}).Restore(endless); err == nil || machine.text != "kept" {
		t.Errorf("restore: %v", err)
	}
	broken := errors.New("broken")
	if err := (&fsm{machine: machine}).Restore(io.NopCloser(io.MultiReader(strings.NewReader("x"), failing{broken}))); !errors.Is(err, broken) {
		t.Errorf("restore: %v", err)
	}
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) { clear(p); return len(p), nil }

type failing struct{ err error }

func (f failing) Read([]byte) (int, error) { return 0, f.err }

// Raft's repeated errors about dead peers are rate limited separately for each peer.
func TestLogIsQuiet(t *testing.T) {
	var out bytes.Buffer
	logger := newLogger(slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelInfo})))
	for range 100 {
		logger.Error("failed to heartbeat to", "peer", "b", "error", errors.New("no route"))
		logger.Error("failed to heartbeat to", "peer", raft.ServerAddress("c"), "error", errors.New("no route"))
		logger.Warn("heartbeat timeout reached, starting election") // lsnode lowers this routine message to debug level
		logger.Warn("election timeout reached, restarting election")
		logger.Info("pipelining replication")
		logger.Debug("votes", "needed", 2)
	}
	got := strings.Split(strings.TrimSpace(out.String()), "\n")
	if len(got) != 3 || strings.Count(out.String(), "level=INFO") != 3 {
		t.Errorf("%d lines:\n%s", len(got), out.String())
	}
}

// Raft's errors are warnings only if somebody should act: not for a restarting peer or a compacted log.
func TestLogWarnsOnlyOfLastingFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		logger := newLogger(slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelWarn})))
		outage := func(seconds int) {
			for range seconds {
				logger.Error("failed to heartbeat to", "peer", "b", "error", errors.New("no route"))
				time.Sleep(time.Second)
			}
			time.Sleep(time.Minute)
		}
		outage(100)
		outage(100)
		// A stopping peer resets its connections if it has not read all responses.
		logger.Error("failed to decode incoming command", "error", errors.New("connection reset by peer"))
		logger.Error("failed to flush response", "error", errors.New("broken pipe"))
		if logger.Error("failed to get log", "index", 1, "error", raft.ErrLogNotFound); out.Len() > 0 {
			t.Errorf("logged %s", &out)
		}
		outage(125)
		logger.Error("failed to get log", "index", 1, "error", errors.New("I/O error"))
		if strings.Count(out.String(), "level=WARN") != 2 {
			t.Errorf("want two warnings, got %s", &out)
		}
	})
}

func TestClassify(t *testing.T) {
	for from, want := range map[error]error{
		raft.ErrNotLeader: ErrNotLeader, raft.ErrLeadershipTransferInProgress: ErrNotLeader,
		raft.ErrLeadershipLost: ErrUnknown, raft.ErrRaftShutdown: ErrClosed, raft.ErrAbortedByRestore: ErrUnknown,
	} {
		got := classify(fmt.Errorf("apply: %w", from))
		if !errors.Is(got, want) || want == ErrNotLeader && errors.Is(got, ErrUnknown) {
			t.Errorf("%v becomes %v", from, got)
		}
	}
	if classify(nil) != nil {
		t.Error("no error becomes one")
	}
}

func TestTiming(t *testing.T) {
	for _, given := range []Timing{{}, {Heartbeat: time.Second}, {Heartbeat: 100 * time.Millisecond}, {Heartbeat: time.Second, Election: 2 * time.Second}} {
		got := given.withDefaults()
		if got.Election < got.Heartbeat || got.LeaderLease > got.Heartbeat || got.Commit == 0 || got.Network == 0 {
			t.Errorf("%+v becomes %+v", given, got)
		}
	}
	for _, bad := range []Config{{}, {Dir: "x"}, {Dir: "x", Machine: &concatMachine{}}} {
		if _, err := Open(bad); err == nil {
			t.Errorf("opened with %+v", bad)
		}
	}
}

// awaitEntry does not miss a log entry that was stored just before the call: it returns immediately. If no new
// entry arrives at all, it waits for the full timeout.
func TestEntryBeforeTheWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := notifyingLog{raft.NewInmemStore(), new(notify.Notifier)}
		a := &archiveVoter{c: &Consensus{log: log}, transport: &peerTransport{logChanged: log.logChanged}}
		if err := log.StoreLog(&raft.Log{Index: 8}); err != nil {
			t.Fatal(err)
		}
		for sent, want := range map[uint64]time.Duration{7: 0, 8: time.Hour} {
			began := time.Now()
			if a.awaitEntry(sent, time.Hour); time.Since(began) != want {
				t.Errorf("with %d of 8 entries sent it waits for %v, want %v", sent, time.Since(began), want)
			}
		}
	})
}
