package database

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/stream"
)

// atMillis returns a time on a test's clock, which the primary and the follower share.
func atMillis(ms int) time.Time { return time.Unix(1e9, 0).Add(time.Duration(ms) * time.Millisecond) }

func beatAt(ms int) Heartbeat { return Heartbeat{Arrived: atMillis(ms), Clock: atMillis(ms)} }

// Heartbeats announce commits that have not arrived. The follower pulls them only if the stream has lost them.
func TestOnlyLostTransactionsArePulled(t *testing.T) {
	for name, tt := range map[string]struct {
		between   func(s *LiveStream, ms int) // runs before each heartbeat
		pulledAt  int                         // time of the first pull; -1 if there is none
		pulledTo  walstream.TXID
		turnsLate bool
	}{
		"silent":                 {func(*LiveStream, int) {}, 200, 10, false},
		"not subscribed":         {func(s *LiveStream, _ int) { s.SetDown(true) }, 0, 10, false},
		"paused":                 {func(s *LiveStream, _ int) { s.pause("app") }, 0, 10, false},
		"another database flows": {func(s *LiveStream, ms int) { s.Delivered(atMillis(ms), atMillis(ms)) }, 200, 10, false},
		"backlogged":             {func(s *LiveStream, ms int) { s.Delivered(atMillis(ms-9000), atMillis(ms)) }, -1, 0, true},
		"inside a long message":  {func(s *LiveStream, ms int) { s.activeAt = atMillis(ms) }, -1, 0, true},
	} {
		b, pulledAt, pulledTo := newInbox("app", new(LiveStream)), -1, walstream.TXID(0)
		for ms := 0; ms < 3000 && pulledAt < 0; ms += 200 {
			tt.between(b.live, ms)
			b.heartbeat(dbtest.At(1, walstream.TXID(10+ms)), dbtest.At(1, 5), beatAt(ms))
			if until, missed := b.takeMissed(); missed {
				pulledAt, pulledTo = ms, until.TXID
			}
		}
		if late := len(b.late) > 0; pulledAt != tt.pulledAt || pulledTo != tt.pulledTo || late != tt.turnsLate {
			t.Errorf("%s: pulled at %d ms up to %d, late %t", name, pulledAt, pulledTo, late)
		}
	}
}

// Behind an external NATS server, a long message looks like silence. After one such mistake, the follower waits.
func TestPatienceGrowsAfterADuplicate(t *testing.T) {
	var s LiveStream
	if !s.lost(beatAt(0), atMillis(200)) {
		t.Fatal("silence is not noticed")
	}
	s.Delivered(atMillis(-10), atMillis(1000))
	if s.lost(beatAt(1000), atMillis(2500)) || !s.lost(beatAt(1000), atMillis(3100)) {
		t.Errorf("patience is %s after a delay of 1s", s.patience)
	}
	if !s.lost(beatAt(70000), atMillis(70200)) {
		t.Error("the patience never ends")
	}
}

func TestGapAroundQueuedMessages(t *testing.T) {
	type message struct {
		pre, post walstream.TXID
		kind      stream.MessageKind
	}
	const whole, large = stream.Whole, stream.Announced
	at := func(txid walstream.TXID) walstream.Position {
		if txid == 0 {
			return walstream.Position{}
		}
		return dbtest.At(1, txid)
	}
	for name, tt := range map[string]struct {
		queued             []message
		asked, until, last walstream.TXID // the follower is at 10
		missing            uint64
		single             bool
	}{
		"nothing queued":     {nil, 0, 0, 0, 0, false},
		"up to the queue":    {[]message{{8, 9, whole}, {20, 21, whole}, {21, 22, whole}}, 0, 20, 20, 10, false},
		"no gap":             {[]message{{10, 11, whole}}, 0, 10, 10, 0, true},
		"two gaps":           {[]message{{20, 21, whole}, {30, 31, whole}}, 20, 20, 30, 19, false},
		"one large":          {[]message{{10, 15, large}, {15, 16, whole}}, 15, 15, 15, 5, true},
		"a series of large":  {[]message{{10, 11, large}, {11, 12, large}, {12, 13, whole}}, 11, 12, 12, 1, false},
		"large, small large": {[]message{{10, 11, large}, {11, 12, whole}, {12, 13, large}}, 11, 11, 13, 1, false},
	} {
		b := newInbox("app", new(LiveStream))
		for _, m := range tt.queued {
			b.put(arrival{Message: &stream.Message{Kind: m.kind, Header: walstream.Header{Pre: at(m.pre), Post: at(m.post)}}})
		}
		want := gap{after: at(10), until: at(tt.until), last: at(tt.last), missing: tt.missing, single: tt.single}
		if got := b.gap(at(10), at(tt.asked)); got != want {
			t.Errorf("%s: %+v, want %+v", name, got, want)
		}
	}
}

// One database's full inbox does not take the other databases off the live stream.
func TestFullInboxPausesOnlyItsDatabase(t *testing.T) {
	live := new(LiveStream)
	m := arrival{Message: &stream.Message{Kind: stream.Whole, Record: make([]byte, 100<<10)}}
	var full []*inbox
	for _, name := range []string{"a", "b", "c", "d"} {
		b := newInbox(name, live)
		for range 1000 {
			b.put(m)
		}
		full = append(full, b)
	}
	other := newInbox("other", live)
	other.put(m)
	if paused := live.Paused(); len(paused) != 4 || other.len() != 1 || live.queued.Load() > 2*allInboxBytes {
		t.Errorf("paused %v; %d bytes are queued, and %d messages of the other database", paused, live.queued.Load(), other.len())
	}
	for _, b := range append(full, other) {
		b.close()
	}
	if paused := live.Paused(); len(paused) != 0 || live.queued.Load() != 0 {
		t.Errorf("after closing: paused %v, %d bytes queued", paused, live.queued.Load())
	}
}
