package database

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/database/dbfile"
	"github.com/lsnode/lsnode/node/internal/database/dbtest"
	"github.com/lsnode/lsnode/node/internal/host/clock"
	"github.com/lsnode/lsnode/node/internal/metrics"
	"github.com/lsnode/lsnode/node/quarantine"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/filewatch"
	"github.com/lsnode/lsnode/walstream/pull"
	"github.com/lsnode/lsnode/walstream/stream"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// site is a node without a cluster: one database, "app", with a real log and
// real files. The test plays the cluster.
type site struct {
	t    *testing.T
	dir  string
	path string // of the database
	d    *Database
	end  func() // of the time that it is open
}

// newSite opens a site in a directory of its own.
func newSite(t *testing.T) *site {
	t.Helper()
	dir := t.TempDir()
	s := &site{t: t, dir: dir, path: filepath.Join(dir, "app.db")}
	s.open()
	t.Cleanup(func() { s.close() })
	return s
}

func (s *site) open() {
	s.t.Helper()
	quiet := slog.New(slog.NewTextHandler(s.t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	log, err := txlog.Open(filepath.Join(s.dir, "log"), txlog.Options{Logger: quiet})
	if err != nil {
		s.t.Fatal(err)
	}
	watcher, err := filewatch.NewWatcher()
	if err != nil {
		s.t.Fatal(err)
	}
	watched := make(chan struct{})
	go func() { defer close(watched); _ = watcher.Run(context.Background()) }() // until Close
	m := metrics.New(metrics.Sources{
		Status: func() api.Status { return api.Status{} }, Lease: func() float64 { return 0 }, LogBytes: func() int64 { return 0 },
		Followers: func() []metrics.Follower { return nil },
	})
	s.d = &Database{Database: &dbfile.Database{
		Shared: &dbfile.Shared{
			Logger: quiet, Clock: clock.New(), TXLog: log, Gate: dbfile.NewGate(), NodeName: "n1", Watcher: watcher,
			Quarantine: quarantine.Of(s.dir),
		},
		Name: "app", Path: s.path, Dir: filepath.Join(s.dir, "state", "app"), Progress: dbfile.NewProgress(), Counts: m.Database("app"),
	}}
	s.end = func() {
		dbtest.Must(s.t, s.d.Close(context.Background()))
		dbtest.Must(s.t, log.Close())
		dbtest.Must(s.t, watcher.Close())
		<-watched
	}
}

func (s *site) close() {
	if s.end != nil {
		s.end()
		s.end = nil
	}
}

// restart closes everything in order and opens it again.
func (s *site) restart() { s.t.Helper(); s.close(); s.open() }

// crash restarts as after SIGKILL: what is recorded of the copy is what was
// recorded before the end, not what an orderly end records.
func (s *site) crash() {
	s.t.Helper()
	before := filepath.Join(s.t.TempDir(), "state")
	dbtest.Run(s.t, "cp", "-a", s.d.Dir, before)
	s.close()
	dbtest.Must(s.t, os.RemoveAll(s.d.Dir))
	dbtest.Run(s.t, "cp", "-a", before, s.d.Dir)
	s.open()
}

// lead lets the site capture in an epoch until the function that it returns
// is called, which leaves the database as SIGKILL does: not fenced.
func (s *site) lead(epoch walstream.Epoch) (stop func()) {
	s.t.Helper()
	return s.leadWhile(epoch, func() bool { return true })
}

// leadWhile is lead with a lease that holds while valid says so.
func (s *site) leadWhile(epoch walstream.Epoch, valid func() bool) (stop func()) {
	s.t.Helper()
	return s.leadAs(&Session{Epoch: epoch, Valid: valid, Chosen: true})
}

// leadAs is lead in a term of which nothing need be set but the epoch and the lease: no
// other node can be primary then, and none has a database that this one lacks.
func (s *site) leadAs(term *Session) (stop func()) {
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

// begin is leadAs of a term that may end by itself: ended waits for that.
func (s *site) begin(term *Session) (cancel func(), ended func() error) {
	s.t.Helper()
	broker, err := stream.NewBroker(stream.BrokerConfig{})
	dbtest.Must(s.t, err)
	publisher, err := broker.Publisher("test")
	dbtest.Must(s.t, err)
	ctx, cancel := context.WithCancel(context.Background())
	term.Wrote, term.Publisher = func() {}, publisher
	if term.Register == nil {
		term.Register = func(context.Context, string) error { return nil }
	}
	if term.Sole == nil {
		term.Sole = func() bool { return true }
	}
	if term.Fetch == nil {
		term.Fetch = func(context.Context, *Database) error { return ErrNobodyHas }
	}
	r := &Primary{Database: s.d, Session: term}
	done := make(chan error, 1)
	go func() { done <- r.Run(ctx) }()
	return cancel, func() error { return errors.Join(<-done, publisher.Close(), broker.Close()) }
}

func (s *site) status() api.Database { return s.d.Progress.Status("app", s.path, time.Now()) }

// until waits for a condition of which nobody is told.
func (s *site) until(what string, is func() bool) {
	s.t.Helper()
	for end := time.Now().Add(dbtest.Soon); !is(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			s.t.Fatalf("%s: not within %s: %+v", what, dbtest.Soon, s.status())
		}
	}
}

// reach waits until the log has n commits.
func (s *site) reach(n walstream.TXID) walstream.Position {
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

// dial connects to the site's server of pulls.
func (s *site) dial() pull.Dialer {
	return func(ctx context.Context) (net.Conn, error) {
		server, err := pull.NewServer(pull.ServerConfig{
			Log:      s.d.TXLog,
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
		go func() { _ = server.Serve(context.WithoutCancel(ctx), theirs) }() // ends with the connection
		return ours, nil
	}
}

// follow lets a site follow another until its log stands at goal.
func (s *site) follow(primary *site, epoch walstream.Epoch, line state.Line, goal walstream.Position) {
	s.t.Helper()
	s.following(primary, epoch, line, func(*Follower) {
		for s.reach(goal.TXID).Compare(goal) < 0 {
		}
		s.shown(goal)
	})
}

// following lets a site follow another while the test does something.
func (s *site) following(primary *site, epoch walstream.Epoch, line state.Line, do func(*Follower)) {
	s.t.Helper()
	f := NewFollower(s.d, &Upstream{
		Epoch: epoch, Line: line, Primary: "n2",
		Dial:    func(string) pull.Dialer { return primary.dial() },
		Sources: func() []string { return []string{"n2"} },
		Stood: func(_ context.Context, db string, sum walstream.Checksum) (walstream.Position, error) {
			return primary.d.TXLog.Stood(db, sum)
		},
	})
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { defer close(done); f.Run(ctx) }()
	defer func() { cancel(); <-done }()
	do(f)
}

// shown waits until readers see a position.
func (s *site) shown(goal walstream.Position) {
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

// kept returns the only entry of the quarantine, and the copy's path.
func (s *site) kept() (quarantine.Entry, string) {
	s.t.Helper()
	entries, err := s.d.Quarantine.List()
	dbtest.Must(s.t, err)
	if len(entries) != 1 {
		s.t.Fatalf("%d entries in quarantine, want 1: %+v", len(entries), entries)
	}
	copies, err := filepath.Glob(filepath.Join(s.d.Quarantine.Path, "*", entries[0].File))
	dbtest.Must(s.t, err)
	if len(copies) != 1 {
		s.t.Fatalf("copies in quarantine: %v", copies)
	}
	return entries[0], copies[0]
}

// wantRecord fails the test unless the record beside the file says just this of it: "open" to applications, "a copy",
// "of no use" any more, or "nothing".
func (s *site) wantRecord(want string) {
	s.t.Helper()
	r, err := apply.Recorded(s.d.AppliedPath(), s.path)
	if s.d.IsOpen() {
		r = s.d.Replica.Record()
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

// settle is what a follower does first, or a candidate whose log ends where the next term begins. Other nodes have copies.
func (s *site) settle(line state.Line, candidate bool) (repair bool, err error) {
	s.t.Helper()
	if candidate {
		return s.d.SettleCandidate(s.t.Context(), line, 0, func(context.Context) bool { return false })
	}
	return s.d.Settle(s.t.Context(), line)
}

// began is a line that begins with epoch 1; each further position is where the
// next epoch goes on.
func began(starts ...walstream.Position) state.Line {
	line := state.Line{Terms: []state.Term{{Epoch: 1, Node: "n1", Start: map[string]state.Position{"app": {}}}}}
	for i, start := range starts {
		line.Terms = append(line.Terms, state.Term{Epoch: uint64(i + 2), Node: "n2", Start: map[string]state.Position{"app": start}})
	}
	return line
}
