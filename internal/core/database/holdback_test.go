package database

import (
	"context"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/pull"
)

func TestHoldTime(t *testing.T) {
	stuck := func(frames, copied uint32, restarts uint64) apply.Stats {
		return apply.Stats{Frames: frames, Copied: copied, Restarts: restarts, KeptSince: time.Unix(1, 0)}
	}
	for name, c := range map[string]struct {
		now, last apply.Stats
		want      time.Duration
	}{
		"short WAL":           {now: stuck(7999, 7000, 0)},
		"large transaction":   {now: apply.Stats{Frames: 90000}},
		"first attempt":       {now: stuck(8000, 7000, 0), want: time.Second},
		"too soon":            {stuck(9000, 8500, 0), stuck(8000, 8000, 0), 0},
		"longer WAL":          {stuck(16000, 15000, 0), stuck(8000, 8000, 0), 2 * time.Second},
		"limit":               {stuck(900000, 800000, 0), stuck(8000, 8000, 0), maxHold},
		"one long reader":     {stuck(900000, 10, 0), stuck(8000, 10, 0), 0},
		"restarted meanwhile": {stuck(8000, 10, 1), stuck(90000, 10, 0), time.Second},
	} {
		if got := holdTime(c.now, c.last); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

// Commits that are held back are logged, protected from trimming, and applied even if the term has ended.
func TestHeldBackCommitsAreLogged(t *testing.T) {
	t.Parallel()
	primary, s, app, _ := followed(t)
	before, resume := s.d.TXLog.Last("app"), s.d.HoldBack()
	primary.insertEach(app, 4, 5)
	testenv.Must(t, s.d.PullFrom(t.Context(), 1, timelineOf(), primary.dial(), pull.Since{Database: "app", After: before}))
	last := s.reach(6)
	dbtest.WantRows(t, s.path, "1 2 3")
	if flushed, err := s.d.SyncForTrim(t.Context()); err != nil || flushed != before {
		t.Errorf("flushed up to %s, want %s: %v", flushed, before, err)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	testenv.Must(t, resume(ended))
	s.awaitVisible(last)
	dbtest.WantRows(t, s.path, "1 2 3 4 5")
}

// Commits that a crash leaves only in the log, and that a failover discards, are in the quarantined copy.
func TestHeldBackCommitsAreQuarantinedAfterCrash(t *testing.T) {
	t.Parallel()
	primary, s, app, _ := followed(t)
	cut := s.d.TXLog.Last("app")
	s.d.HoldBack()
	primary.insertEach(app, 4, 5)
	testenv.Must(t, s.d.PullFrom(t.Context(), 1, timelineOf(), primary.dial(), pull.Since{Database: "app", After: cut}))
	s.reach(6)
	s.crash()
	dbtest.WantRows(t, s.path, "1 2 3")
	_, err := s.settle(timelineOf(cut), false)
	testenv.Must(t, err)
	_, copied := s.quarantineEntry()
	dbtest.WantRows(t, copied, "1 2 3 4 5")
}

// The WAL restarts although some reader is always active, and each stays until the voter has logged more commits.
func TestWALRestartsUnderOverlappingReaders(t *testing.T) {
	testenv.Extended(t, "needs a WAL of over 32 MB")
	t.Parallel()
	p := newHotPair(t)
	f := p.follower(false)
	readers := []*dbtest.Application{dbtest.NewApplication(t, p.s.path), dbtest.NewApplication(t, p.s.path)}
	for _, r := range readers {
		r.Run("BEGIN; SELECT count(*) FROM hot;")
	}
	p.run(f)
	for i := 0; p.s.d.Replica().Stats().Restarts == 0; i++ {
		if frames := p.s.d.Replica().Stats().Frames; frames > 10*holdFrames {
			t.Fatalf("the WAL has %d frames", frames)
		}
		for _, m := range p.overwrite(hotRows) {
			f.Offer(m)
		}
		p.s.reach(p.primary.d.TXLog.Last("app").TXID)
		readers[i%2].Run("COMMIT; BEGIN; SELECT count(*) FROM hot;")
	}
	p.converge(1 << 40)
}
