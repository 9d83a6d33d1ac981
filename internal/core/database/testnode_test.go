package database

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/core/database/quarantine"
	"github.com/lsnode/lsnode/internal/core/metrics"
	"github.com/lsnode/lsnode/internal/sys/clock"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/filewatch"
	"github.com/lsnode/lsnode/walstream/pull"
	"github.com/lsnode/lsnode/walstream/stream"
	"github.com/lsnode/lsnode/walstream/txlog"
)

func TestMain(m *testing.M) {
	testenv.Parallel(4) // the tests mostly wait for periodic checks of the files
	os.Exit(m.Run())
}

// testNode is a node without a cluster. It has one database, "app", with a real log and real files. The
// test acts as the cluster.
type testNode struct {
	t    *testing.T
	dir  string
	path string // path of the database file
	d    *Database
	end  func() // closes the database, log and watcher that the open method created

	broker   *stream.Broker // NATS server of the node's latest term as primary
	retain   atomic.Bool    // set to retain deltas
	retained func(string, walstream.Position) []byte
}

// newTestNode opens a test node in its own temporary directory.
func newTestNode(t *testing.T) *testNode {
	t.Helper()
	testenv.Extended(t, "runs real capture and replication beside application processes")
	dir := t.TempDir()
	s := &testNode{t: t, dir: dir, path: filepath.Join(dir, "app.db")}
	s.open()
	t.Cleanup(func() { s.close() })
	return s
}

// checkedLog writes to the test's output, and fails the test if the node reports an invalid transition.
type checkedLog struct{ t *testing.T }

func (l checkedLog) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "invalid transition") {
		l.t.Fail()
	}
	return l.t.Output().Write(line)
}

func (s *testNode) open() {
	s.t.Helper()
	quiet := slog.New(slog.NewTextHandler(checkedLog{s.t}, &slog.HandlerOptions{Level: slog.LevelWarn}))
	log, err := txlog.Open(filepath.Join(s.dir, "log"), txlog.Options{Logger: quiet})
	if err != nil {
		s.t.Fatal(err)
	}
	watcher, err := filewatch.NewWatcher()
	if err != nil {
		s.t.Fatal(err)
	}
	watched := make(chan struct{})
	go func() { defer close(watched); _ = watcher.Run(context.Background()) }() // runs until the watcher is closed
	m := metrics.New(metrics.Sources{
		Status: func() api.Status { return api.Status{} }, Lease: func() float64 { return 0 }, LogBytes: func() int64 { return 0 },
		Followers: func() []metrics.Follower { return nil },
	})
	shared := &dbfile.Shared{
		Logger: quiet, Clock: clock.New(), TXLog: log, Gate: dbfile.NewGate(), NodeName: "n1", Watcher: watcher,
		Quarantine: quarantine.Of(s.dir),
	}
	s.d = &Database{Database: dbfile.New(shared, "app", s.path, filepath.Join(s.dir, "state", "app"), m.Database("app"), nil)}
	s.end = func() {
		testenv.Must(s.t, s.d.Close(context.Background()))
		testenv.Must(s.t, log.Close())
		testenv.Must(s.t, watcher.Close())
		<-watched
	}
}

func (s *testNode) close() {
	if s.end != nil {
		s.end()
		s.end = nil
	}
}

// restart shuts the node down cleanly and opens it again.
func (s *testNode) restart() { s.t.Helper(); s.close(); s.open() }

// crash simulates a restart after SIGKILL. The test node can only shut down cleanly, so crash copies its state
// directory before the shutdown and restores the copy afterward.
func (s *testNode) crash() {
	s.t.Helper()
	before := filepath.Join(s.t.TempDir(), "state")
	dbtest.Run(s.t, "cp", "-a", s.d.Dir, before)
	s.close()
	testenv.Must(s.t, os.RemoveAll(s.d.Dir))
	dbtest.Run(s.t, "cp", "-a", before, s.d.Dir)
	s.open()
}

// lead runs the node as sole voter and primary in the given epoch until stop is called. Calling stop leaves the
// database writable, as SIGKILL would.
func (s *testNode) lead(epoch walstream.Epoch) (stop func()) {
	s.t.Helper()
	return s.leadWhile(epoch, func() bool { return true })
}

// leadWhile is like lead, but the node holds its lease only while the valid callback returns true.
func (s *testNode) leadWhile(epoch walstream.Epoch, valid func() bool) (stop func()) {
	s.t.Helper()
	return s.leadAs(&Session{Epoch: epoch, Valid: valid, AfterSwitchover: true})
}

// leadAs runs the node as primary, and waits until the database is writable. Only term.Epoch and term.Valid are
// required. If term's other callbacks are nil, the node behaves as the only node in its cluster.
func (s *testNode) leadAs(term *Session) (stop func()) {
	s.t.Helper()
	cancel, ended := s.begin(term)
	stop = sync.OnceFunc(func() {
		cancel()
		if err := ended(); err != nil {
			s.t.Error(err)
		}
	})
	s.t.Cleanup(stop)
	s.until("capture", func() bool { return s.status().State == api.StatePrimary })
	return stop
}

// The begin method runs the node as primary in the background, without waiting until the database is writable.
// It returns two functions: cancel stops the primary, and "ended" waits for the primary to exit and returns its
// error.
func (s *testNode) begin(term *Session) (cancel func(), ended func() error) {
	s.t.Helper()
	broker, err := stream.NewBroker(stream.BrokerConfig{})
	testenv.Must(s.t, err)
	s.broker = broker
	publisher, err := broker.Publisher("test")
	testenv.Must(s.t, err)
	s.retained = publisher.RetainDeltas(s.retain.Load)
	ctx, cancel := context.WithCancel(context.Background())
	term.OnWrite, term.Publisher = func() {}, publisher
	term.Changed = func() <-chan struct{} { return nil }
	if term.Register == nil {
		term.Register = func(context.Context, string) error { return nil }
	}
	if term.Sole == nil {
		term.Sole = func() bool { return true }
	}
	if term.Fetch == nil {
		term.Fetch = func(context.Context, *Database) error { return ErrNoSource }
	}
	r := &Primary{Database: s.d, Session: term}
	done := make(chan error, 1)
	go func() { done <- r.Run(ctx) }()
	return cancel, func() error { return errors.Join(<-done, publisher.Close(), broker.Close()) }
}

func (s *testNode) status() api.Database { return s.d.Progress.Status("app", s.path, time.Now()) }

// until polls a condition, and fails the test if it does not become true in time.
func (s *testNode) until(what string, is func() bool) {
	s.t.Helper()
	testenv.Eventually(s.t, what, is, func() any { return s.status() })
}

// reach waits until the log has at least n commits, and returns its last position.
func (s *testNode) reach(n walstream.TXID) walstream.Position {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), dbtest.Soon)
	defer cancel()
	for {
		changed := s.d.TXLog.Notify("app")
		last := s.d.TXLog.Last("app")
		if last.TXID >= n {
			return last
		}
		select {
		case <-changed:
		case <-ctx.Done():
			s.t.Fatalf("the log stands at %s, %s; want commit %d", last, s.status().Error, n)
		}
	}
}

// dial returns a dialer that connects to a server for the node's log and snapshots. Followers fetch their data
// from that server.
func (s *testNode) dial() pull.Dialer {
	return func(ctx context.Context) (net.Conn, error) {
		server, err := pull.NewServer(pull.ServerConfig{
			Log:      s.d.TXLog,
			Delta:    s.retained,
			Snapshot: func(ctx context.Context, _ string) (*pull.Snapshot, error) { return s.d.Snapshot(ctx) },
		})
		if err != nil {
			return nil, err
		}
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer listener.Close()
		ours, err := net.Dial("tcp", listener.Addr().String())
		if err != nil {
			return nil, err
		}
		theirs, err := listener.Accept()
		if err != nil {
			return nil, errors.Join(err, ours.Close())
		}
		go func() { _ = server.Serve(context.WithoutCancel(ctx), theirs) }() // returns when the connection is closed
		return ours, nil
	}
}

// follow replicates from primary until readers see position goal.
func (s *testNode) follow(primary *testNode, epoch walstream.Epoch, line state.Timeline, goal walstream.Position) {
	s.t.Helper()
	s.following(primary, epoch, line, func(*Follower) {
		for s.reach(goal.TXID).Compare(goal) < 0 {
		}
		s.awaitVisible(goal)
	})
}

// following replicates from the given primary until the do callback returns.
func (s *testNode) following(primary *testNode, epoch walstream.Epoch, line state.Timeline, do func(*Follower)) {
	s.t.Helper()
	f := NewFollower(s.d, &Upstream{
		Epoch: epoch, Timeline: line, Primary: "n2",
		Dial:    func(string) pull.Dialer { return primary.dial() },
		Sources: func() []string { return []string{"n2"} },
		LookupChecksum: func(_ context.Context, db string, sum walstream.Checksum) (walstream.Position, error) {
			return primary.d.TXLog.FindChecksum(db, sum)
		},
	})
	s.forgetStreaming()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { defer close(done); f.Run(ctx) }()
	defer func() { cancel(); <-done }()
	do(f)
}

// forgetStreaming keeps a test that waits for the state "streaming" from seeing that of an earlier follower.
func (s *testNode) forgetStreaming() {
	if s.status().State == api.StateStreaming {
		s.d.Progress.SetState(api.StateCatchingUp, nil)
	}
}

// awaitVisible waits until readers see position goal.
func (s *testNode) awaitVisible(goal walstream.Position) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), dbtest.Soon)
	defer cancel()
	for {
		visible, advanced := s.d.Progress.Position()
		if visible.Compare(goal) >= 0 {
			return
		}
		select {
		case <-advanced:
		case <-ctx.Done():
			s.t.Fatalf("readers see %s, want %s: %+v", visible, goal, s.status())
		}
	}
}

// quarantineEntry returns the only quarantine entry and the path of its database file.
func (s *testNode) quarantineEntry() (quarantine.Entry, string) {
	s.t.Helper()
	entries, err := s.d.Quarantine.List()
	testenv.Must(s.t, err)
	if len(entries) != 1 {
		s.t.Fatalf("%d entries in quarantine, want 1: %+v", len(entries), entries)
	}
	copies, err := filepath.Glob(filepath.Join(s.d.Quarantine.Path, "*", entries[0].File))
	testenv.Must(s.t, err)
	if len(copies) != 1 {
		s.t.Fatalf("copies in quarantine: %v", copies)
	}
	return entries[0], copies[0]
}

// wantRecord checks how the node's state record describes the database file. The want argument is one of:
//   - "open": applications may have written to the file
//   - "a copy": the file is a clean replica
//   - "of no use": the file awaits repair
//   - "nothing": there is no record for this file
func (s *testNode) wantRecord(want string) {
	s.t.Helper()
	r, err := apply.Recorded(s.d.AppliedPath(), s.path)
	if s.d.IsOpen() {
		r = s.d.Replica().Record()
	}
	is := "a copy"
	switch {
	case !r.Mine:
		is = "nothing"
	case r.Open:
		is = "open"
	case r.Position.IsZero():
		is = "of no use"
	}
	if err != nil || is != want {
		s.t.Errorf("the record says that the file is %s (%v), want %s", is, err, want)
	}
}

// settle runs a node's recovery of its database, and reports whether the database still needs a repair.
// Recovery makes the file read-only and brings it in line with the transaction log and the given history of
// epochs.
//
// It calls Settle, as a follower does. If candidate is true, it calls SettleCandidate, as a future primary
// does.
func (s *testNode) settle(line state.Timeline, candidate bool) (repair bool, err error) {
	s.t.Helper()
	if candidate {
		return s.d.SettleCandidate(s.t.Context(), line, 0, func(context.Context) bool { return false })
	}
	return s.d.Settle(s.t.Context(), line)
}

// timelineOf returns a timeline, the cluster's sequence of epochs, that starts with epoch 1. Each argument adds
// the next epoch, which starts at that position.
func timelineOf(starts ...walstream.Position) state.Timeline {
	line := state.Timeline{Terms: []state.Term{{Epoch: 1, Node: "n1", Start: map[string]state.Position{"app": {}}}}}
	for i, start := range starts {
		line.Terms = append(line.Terms, state.Term{Epoch: uint64(i + 2), Node: "n2", Start: map[string]state.Position{"app": start}})
	}
	return line
}
