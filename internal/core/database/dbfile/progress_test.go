package dbfile

import (
	"errors"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
)

// Lag is the time since this node last matched the primary's position, measured by the local clock only.
func TestLag(t *testing.T) {
	p := NewProgress()
	start := time.Now()
	second := func(n int) time.Time { return start.Add(time.Duration(n) * time.Second) }
	p.SetState(api.StateStreaming, nil)
	if _, known := p.lag(second(0)); known || !p.Status("app", "", second(0)).LagUnknown {
		t.Error("current before anything was heard")
	}
	check := func(when string, now time.Time, want time.Duration, txids uint64) {
		t.Helper()
		got, known := p.lag(now)
		if s := p.Status("app", "", now); !known || s.LagUnknown || got != want || s.LagTXIDs != txids || s.LagMS != float64(want.Milliseconds()) {
			t.Errorf("%s: lag %s and %d commits (status %v ms), want %s and %d", when, got, s.LagTXIDs, s.LagMS, want, txids)
		}
	}
	p.SetVisible(dbtest.At(1, 10))
	p.ObservePrimary(dbtest.At(1, 10), second(1))
	check("at the tip", second(1), 0, 0)
	check("idle between heartbeats", second(1).Add(190*time.Millisecond), 0, 0)
	if s := p.Status("app", "", second(2)); s.Unconfirmed != time.Second {
		t.Errorf("unconfirmed for %s, want 1s", s.Unconfirmed)
	}
	check("and nothing heard since", second(3), 2*time.Second, 0)
	p.ObservePrimary(dbtest.At(1, 12), second(4))
	// The primary advances from TXID 12 to 15 while the replica is still at 10. When the replica reaches 12,
	// its lag must drop, even though the primary has moved on.
	p.ObservePrimary(dbtest.At(1, 15), second(5))
	check("behind", second(6), 5*time.Second, 5)
	p.SetVisible(dbtest.At(1, 12))
	check("at the mark: current as of when it was heard", second(6), 2*time.Second, 3)
	p.ObservePrimary(dbtest.At(1, 15), second(7))
	p.SetVisible(dbtest.At(1, 15))
	check("caught up", second(7), 0, 0)
	p.ObservePrimary(dbtest.At(1, 14), second(8)) // The replica is already past this position, so its lag is zero.
	check("beyond what was heard", second(8), 0, 0)
	// An older report of the primary's position arrives late. It must not increase the lag.
	p.ObservePrimary(dbtest.At(1, 15), second(6))
	check("after a late word", second(8), 0, 0)
}

// A replica that works through a backlog reports the age of that backlog. Messages without a time do not reduce it.
func TestLagOfABacklog(t *testing.T) {
	p := NewProgress()
	p.SetState(api.StateStreaming, nil)
	start := time.Now()
	at := func(txid walstream.TXID) time.Time { return start.Add(time.Duration(txid) * 200 * time.Millisecond) }
	const behind = 1000
	for txid := walstream.TXID(1); txid < 5*behind; txid++ {
		p.ObservePrimary(dbtest.At(1, txid), at(txid))
		if txid <= behind {
			continue
		}
		p.ObservePrimary(dbtest.At(1, txid-behind), time.Time{})
		p.SetVisible(dbtest.At(1, txid-behind))
		want := at(txid).Sub(at(txid - behind))
		if got, _ := p.lag(at(txid)); got < want || got > want+want/20 || len(p.marks) > 200 {
			t.Fatalf("at %d: lag %s with %d marks, want %s", txid, got, len(p.marks), want)
		}
	}
}

// A checkpoint failure appears in the status of a streaming replica, unless there is a more serious error.
func TestFailedCheckpointIsShown(t *testing.T) {
	p := NewProgress()
	said := func() string { return p.Status("app", "", time.Now()).Error }
	p.SetState(api.StateStreaming, nil)
	p.Checkpointed(errors.New("no room"))
	p.SetState(api.StateStreaming, nil)
	if said() != "no room" || p.Status("app", "", time.Now()).State != api.StateStreaming {
		t.Errorf("it says %q", said())
	}
	p.SetState(api.StateCatchingUp, errors.New("worse"))
	if said() != "worse" {
		t.Errorf("it says %q", said())
	}
	p.SetState(api.StateStreaming, nil)
	p.Checkpointed(nil)
	if said() != "" {
		t.Errorf("afterwards it says %q", said())
	}
}

func TestProgressTellsWaiters(t *testing.T) {
	p := NewProgress()
	_, advanced := p.Position()
	p.SetVisible(dbtest.At(1, 1))
	dbtest.Within(t, advanced, "news of a position")
	pos, advanced := p.Position()
	p.SetVisible(dbtest.At(1, 1)) // same position: no notification
	select {
	case <-advanced:
		t.Error("told of a position that is the same")
	default:
	}
	if pos != dbtest.At(1, 1) {
		t.Errorf("position %s", pos)
	}
}

func TestProgressStatus(t *testing.T) {
	p := NewProgress()
	if s := p.Status("app", "/p", time.Now()); s.TXID != "" || s.Bookmark != "" || s.SyncedTXID != "" || s.State != api.StateFenced {
		t.Errorf("before anything: %+v", s)
	}
	p.SetState(api.StateRefused, errors.New("why"))
	p.SetVisible(dbtest.At(2, 0x1f))
	p.SetSynced(2, 0x1e)
	p.SetWAL(4152)
	p.SetQuarantined(3)
	want := api.Database{
		Name: "app", Path: "/p", State: api.StateRefused, Error: "why", LagUnknown: true, Epoch: 2, TXID: "000000000000001f",
		Checksum: dbtest.At(2, 0x1f).Checksum.String(), Bookmark: dbtest.At(2, 0x1f).Bookmark(), SyncedTXID: "000000000000001e", WALBytes: 4152, Quarantined: 3,
	}
	if got := p.Status("app", "/p", time.Now()); got != want {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
	p.SetState(api.StatePrimary, nil)
	p.ObservePrimary(dbtest.At(2, 0x2f), time.Now())
	if s := p.Status("app", "/p", time.Now().Add(time.Hour)); s.Error != "" || s.LagMS != 0 || s.LagTXIDs != 0 {
		t.Errorf("a primary has no lag, and what was wrong is over: %+v", s)
	}
}

// Lag is zero, not negative, if the replica caught up after the caller read the clock.
func TestLagIsNeverNegative(t *testing.T) {
	p := NewProgress()
	p.SetState(api.StateStreaming, nil)
	now := time.Now()
	p.Current = now.Add(time.Second)
	if ms := p.LagMillis(now); ms != 0 {
		t.Errorf("it follows with %v ms", ms)
	}
	if s := p.Status("app", "", now); s.LagMS != 0 {
		t.Errorf("it lags by %v ms", s.LagMS)
	}
}

// lag returns the time since the database last matched the primary's position, and whether it ever did.
func (p *Progress) lag(now time.Time) (time.Duration, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.lagLocked(now), !p.Current.IsZero()
}

func TestTermAsPrimaryDoesNotCountAsLag(t *testing.T) {
	p, now := NewProgress(), time.Now()
	p.ObservePrimary(walstream.Position{}, now)
	p.SetState(api.StatePrimary, nil)
	p.SetState(api.StateCatchingUp, nil)
	if s := p.Status("app", "", now.Add(time.Hour)); !s.LagUnknown || s.LagMS != 0 {
		t.Errorf("a former primary reports a lag of %v ms", s.LagMS)
	}
}
