package database

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pull"
	"github.com/lsnode/lsnode/walstream/stream"
)

// message returns the message that the primary would publish to its followers for the first logged transaction
// after the given position.
func (s *testNode) message(after walstream.Position) *stream.Message {
	s.t.Helper()
	for txn, err := range s.d.TXLog.Since("app", after) {
		testenv.Must(s.t, err)
		record, whole, err := walstream.EncodeOne(txn, stream.MaxRecord)
		testenv.Must(s.t, err)
		if !whole {
			return &stream.Message{Kind: stream.Announced, Header: txn.Header}
		}
		decoded, err := walstream.Decode(record)
		testenv.Must(s.t, err)
		return &stream.Message{Kind: stream.Whole, Header: decoded.Header, Record: record, Txn: decoded}
	}
	s.t.Fatalf("nothing follows %s", after)
	return nil
}

// insertEach commits the rows one at a time. For each commit, it returns the message that the primary would
// publish to its followers.
func (s *testNode) insertEach(app *dbtest.Application, rows ...int) []*stream.Message {
	s.t.Helper()
	var messages []*stream.Message
	for _, row := range rows {
		before := s.d.TXLog.Last("app")
		app.Insert(row)
		s.reach(before.TXID + 1)
		messages = append(messages, s.message(before))
	}
	return messages
}

func TestLiveMessages(t *testing.T) {
	t.Parallel()
	primary, s, app, stop := followed(t)
	defer stop()
	s.following(primary, 1, timelineOf(), func(f *Follower) {
		s.until("stream", func() bool { return s.status().State == "streaming" })
		messages := primary.insertEach(app, 4, 5, 6)
		before := s.counted()
		f.Offer(messages[0])
		f.Offer(messages[0]) // a duplicate, which must be ignored
		f.Offer(messages[1])
		f.Offer(messages[0]) // an older message, which must be ignored
		deposed := *messages[2]
		deposed.Header.Post.Epoch++
		f.Offer(&deposed) // another epoch's message, which must be ignored
		s.awaitVisible(primary.at(6))
		f.Offer(messages[2])
		s.awaitVisible(primary.at(7))
		after := s.counted()
		if got := (counts{applied: after.applied - before.applied, steps: after.steps - before.steps, gaps: after.gaps - before.gaps}); got != (counts{applied: 3, steps: 3}) {
			t.Errorf("counted %+v", got)
		}
		s.until("count of delays", func() bool { return s.delays() == 3 })
	})
	dbtest.WantRows(t, s.path, "1 2 3 4 5 6")
}

// If a message from the primary is lost, the next message reveals the gap. The follower then fetches both
// transactions.
func TestGapIsFilled(t *testing.T) {
	t.Parallel()
	primary, s, app, stop := followed(t)
	defer stop()
	s.following(primary, 1, timelineOf(), func(f *Follower) {
		s.until("stream", func() bool { return s.status().State == "streaming" })
		f.Offer(primary.insertEach(app, 4, 5)[1])
		s.awaitVisible(primary.at(6))
		s.until("count of gaps", func() bool { return s.counted().gaps == 1 })
	})
	dbtest.WantRows(t, s.path, "1 2 3 4 5")
}

// TestLostLastMessageIsFound checks that a follower recovers if the message with the primary's last commit is
// lost. The primary announces its position periodically, so the follower can see that it is behind. After one
// announcement, the message could still be on its way. The follower therefore fetches the commit only after the
// second.
func TestLostLastMessageIsFound(t *testing.T) {
	t.Parallel()
	primary, s, app, stop := followed(t)
	defer stop()
	s.following(primary, 1, timelineOf(), func(f *Follower) {
		s.until("stream", func() bool { return s.status().State == "streaming" })
		primary.insertEach(app, 4)
		f.ObserveTip(primary.at(5), Heartbeat{Arrived: time.Now()})
		if visible, _ := s.d.Progress.Position(); visible == primary.at(5) {
			t.Error("the first tip made it pull")
		}
		if behind := s.status().LagTXIDs; behind != 1 {
			t.Errorf("%d commits behind, want 1", behind)
		}
		f.ObserveTip(primary.at(5), Heartbeat{Arrived: time.Now().Add(minPatience)})
		s.awaitVisible(primary.at(5))
	})
	dbtest.WantRows(t, s.path, "1 2 3 4")
}

// If a transaction is too large for a message, the primary only announces it and the follower fetches it. The
// follower does not count that as a gap in the messages.
func TestAnnouncedIsPulled(t *testing.T) {
	t.Parallel()
	primary, s, app, stop := followed(t)
	defer stop()
	s.following(primary, 1, timelineOf(), func(f *Follower) {
		s.until("stream", func() bool { return s.status().State == "streaming" })
		before := primary.d.TXLog.Last("app")
		app.Run("INSERT INTO t VALUES(hex(randomblob(1000000)));")
		goal := primary.reach(before.TXID + 1)
		m := primary.message(before)
		if m.Kind != stream.Announced {
			t.Fatalf("2 MB travel as a message of kind %d", m.Kind)
		}
		f.Offer(m)
		s.awaitVisible(goal)
		if n := s.counted().gaps; n != 0 {
			t.Errorf("%d gaps", n)
		}
	})
	if got := dbtest.SQLite(t, s.path, "SELECT count(*), max(length(a)) FROM t"); got != "4|2000000" {
		t.Errorf("the copy has %s", got)
	}
}

// If the follower's message queue overflows, the follower leaves the live stream for a while, and pulls the dropped transactions.
func TestFullInbox(t *testing.T) {
	t.Parallel()
	primary, s, app, stop := followed(t)
	defer stop()
	s.following(primary, 1, timelineOf(), func(f *Follower) {
		s.until("stream", func() bool { return s.status().State == "streaming" })
		messages := primary.insertEach(app, 4, 5)
		unlock := s.d.LockContent() // Keep the follower from applying transactions.
		for range 2 * inboxBytes / (messages[0].Size() + arrivalOverhead) {
			f.Offer(messages[0])
		}
		f.Offer(messages[1])
		if f.Upstream.Live.carries("app") {
			t.Error("the database is still subscribed")
		}
		unlock()
		s.awaitVisible(primary.at(6))
		if !f.Upstream.Live.carries("app") || f.Upstream.Live.queued.Load() != 0 {
			t.Errorf("not subscribed again, or %d bytes still count as queued", f.Upstream.Live.queued.Load())
		}
	})
	dbtest.WantRows(t, s.path, "1 2 3 4 5")
}

// Once a node has joined an election for a new epoch, it must accept no more transactions from the old primary.
// This applies to both pushed and fetched transactions.
func TestNothingOfALowerEpochIsLogged(t *testing.T) {
	t.Parallel()
	primary, s, app, stop := followed(t)
	defer stop()
	s.following(primary, 1, timelineOf(), func(f *Follower) {
		s.until("stream", func() bool { return s.status().State == "streaming" })
		messages := primary.insertEach(app, 4, 5)
		s.d.Gate.Promise(2)
		before := s.d.TXLog.Last("app")
		err := f.handleMessage(t.Context(), arrival{messages[0], time.Now()})
		if !errors.Is(err, dbfile.ErrPromised) {
			t.Errorf("a message was taken with %v", err)
		}
		err = s.d.PullFrom(t.Context(), 1, state.Timeline{}, primary.dial(), pull.Since{Database: "app", After: before})
		if err == nil {
			t.Error("a pull in the name of epoch 1 was done")
		}
		if last := s.d.TXLog.Last("app"); last != before {
			t.Errorf("the log has %s", last)
		}
		testenv.Must(t, s.d.PullFrom(t.Context(), 2, state.Timeline{}, primary.dial(), pull.Since{Database: "app", After: before}))
		if last := s.d.TXLog.Last("app"); last != primary.at(6) {
			t.Errorf("pulled in the name of epoch 2 up to %s", last)
		}
	})
}

// If the primary is unreachable, the follower fetches missing transactions from another node. It rejects
// transactions that are not part of the cluster's history.
func TestGapIsFilledFromAnotherNode(t *testing.T) {
	t.Parallel()
	other, s, app, stop := followed(t)
	defer stop()
	away := errors.New("out of reach")
	dial := func(id string) pull.Dialer {
		if id == "n3" {
			return other.dial()
		}
		return func(context.Context) (net.Conn, error) { return nil, away }
	}
	other.insertEach(app, 4, 5)
	f := NewFollower(s.d, &Upstream{Epoch: 1, Timeline: timelineOf(), Primary: "n2", Dial: dial, Sources: func() []string { return []string{"n3", "n2"} }})
	repair, err := s.settle(timelineOf(), false)
	if err != nil || repair {
		t.Fatalf("repair %v, %v", repair, err)
	}
	if err := f.pull(t.Context(), walstream.Position{}); !errors.Is(err, away) {
		t.Errorf("the rest is the primary's to give: %v", err)
	}
	if last := s.d.TXLog.Last("app"); last != other.at(6) {
		t.Errorf("stands at %s, want %s", last, other.at(6))
	}
	other.insertEach(app, 6)
	at := other.at(6)
	branched := state.Timeline{Terms: append(timelineOf().Terms, state.Term{Epoch: 2, Node: "n2", Start: map[string]state.Position{"app": at}})}
	err = s.d.PullFrom(t.Context(), 1, branched, other.dial(), pull.Since{Database: "app", After: other.at(6)})
	if !errors.Is(err, errOffTimeline) || s.d.TXLog.Last("app") != other.at(6) {
		t.Errorf("off the line: %v, stands at %s", err, s.d.TXLog.Last("app"))
	}
}

// A follower does not dial a node that has died while it waited for another one, or that it no longer needs.
func TestGapIsFilledWithoutNeedlessDials(t *testing.T) {
	t.Parallel()
	other, s, app, stop := followed(t)
	defer stop()
	other.insertEach(app, 4, 5)
	var dialed []string
	sources := []string{"off", "also-off", "n3", "spare", "n2"}
	f := NewFollower(s.d, &Upstream{Epoch: 1, Timeline: timelineOf(), Primary: "n2", Sources: func() []string { return sources },
		Dial: func(id string) pull.Dialer {
			return func(ctx context.Context) (net.Conn, error) {
				if dialed = append(dialed, id); id == "off" {
					sources = sources[2:]
				}
				if id == "off" || len(dialed) == 1 {
					return nil, errors.New("out of reach")
				}
				return other.dial()(ctx)
			}
		}})
	_, err := s.settle(timelineOf(), false)
	testenv.Must(t, err)
	testenv.Must(t, f.pull(t.Context(), walstream.Position{}))
	if got := fmt.Sprint(dialed); got != "[n2 off n3 n2]" || s.d.TXLog.Last("app") != other.at(6) {
		t.Errorf("dialed %s, and is at %s", got, s.d.TXLog.Last("app"))
	}
}

// TestNothingIsShippedWithoutLease checks that a primary adds no commits to its transaction log after its lease
// has expired, even as the only voter. The test then simulates a failover. The node must quarantine those
// commits, which means saving them in a separate directory.
func TestNothingIsShippedWithoutLease(t *testing.T) {
	t.Parallel()
	s := newTestNode(t)
	dbtest.CreateTable(t, s.path)
	var over atomic.Bool
	var refused atomic.Int32
	stop := s.leadWhile(1, func() bool {
		if over.Load() {
			refused.Add(1)
		}
		return !over.Load()
	})
	app := dbtest.NewApplication(t, s.path)
	s.insertEach(app, 1)
	over.Store(true)
	app.Insert(2)
	s.until("refusal to ship", func() bool { return refused.Load() > 0 })
	app.Insert(3)
	stop()
	end := s.d.TXLog.Last("app")
	if end.TXID != 2 {
		t.Errorf("the log stands at %s", end)
	}
	if _, err := s.settle(timelineOf(end), false); err != nil {
		t.Fatal(err)
	}
	entry, copied := s.quarantineEntry()
	if entry.Logged != 0 || entry.Uncaptured != 2 || !entry.Exact {
		t.Errorf("kept %+v", entry)
	}
	dbtest.WantRows(t, copied, "1 2 3")
}

func TestAwait(t *testing.T) {
	t.Parallel()
	primary, s, app, stop := followed(t)
	defer stop()
	n := s.d.Shared
	ctx, cancel := context.WithTimeout(t.Context(), dbtest.Briefly)
	defer cancel()
	primary.insertEach(app, 4)
	if err := n.Await(ctx, "app", primary.at(5)); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("reached what it has not: %v", err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := n.Await(t.Context(), "app", primary.at(5)); err != nil {
			t.Error(err)
		}
	}()
	s.follow(primary, 1, timelineOf(), primary.at(5))
	dbtest.Within(t, done, fmt.Sprintf("reach %s", primary.at(5)))
}

// A follower that is already at the primary's position when a term starts does not request transactions from
// the primary.
func TestNothingToPull(t *testing.T) {
	t.Parallel()
	primary, s, _, stop := followed(t)
	defer stop()
	goal := primary.d.TXLog.Last("app")
	s.follow(primary, 1, timelineOf(), goal)
	f := NewFollower(s.d, &Upstream{
		Epoch: 1, Timeline: timelineOf(), Primary: "n2", Sources: func() []string { return nil },
		Dial: func(string) pull.Dialer {
			t.Error("the primary is asked for what it has not")
			return primary.dial()
		},
		Last: func(context.Context, string) (walstream.Position, time.Time, bool) { return goal, time.Now(), true },
	})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); f.Run(ctx) }()
	s.until("it streams", func() bool { return s.status().State == api.StateStreaming })
	cancel()
	<-done
}

// MaxVisible is never behind a commit that a reader has seen, even while that commit is still being applied.
func TestSeenIsNeverBehindReaders(t *testing.T) {
	t.Parallel()
	primary, s, app, stop := followed(t)
	defer stop()
	const first, last = 4, 600
	s.following(primary, 1, timelineOf(), func(f *Follower) {
		s.until("stream", func() bool { return s.status().State == "streaming" })
		db, err := sql.Open("sqlite3", "file:"+s.path+"?mode=ro&_busy_timeout=10000")
		testenv.Must(t, err)
		defer db.Close()
		done := make(chan struct{})
		go func() {
			defer close(done)
			for row := 0; row < last; {
				if err := db.QueryRow("SELECT max(a) FROM t").Scan(&row); err != nil {
					t.Error(err)
					return
				}
				// Creating the table is commit 1, so row n is commit n+1.
				if seen := s.d.Progress.MaxVisible().TXID; seen < walstream.TXID(row+1) {
					t.Errorf("row %d was read, and %s is what may have been seen", row, seen)
					return
				}
			}
		}()
		for row := first; row <= last; row++ {
			f.Offer(primary.insertEach(app, row)[0])
		}
		<-done
	})
}
