package changelog

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/core/replication/fate"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// kept returns the position of a test commit that was not lost in a failover.
func kept(epoch walstream.Epoch, txid walstream.TXID) walstream.Position {
	return walstream.Position{Epoch: epoch, TXID: txid, Checksum: walstream.ChecksumFlag | walstream.Checksum(txid)}
}

// lost returns the position of a commit that was lost in a failover. Its checksum differs from that of the
// surviving commit with the same epoch and TXID.
func lost(epoch walstream.Epoch, txid walstream.TXID) walstream.Position {
	p := kept(epoch, txid)
	p.Checksum |= 1 << 32
	return p
}

// positionLog is a transaction log that has only the given positions, in order.
type positionLog struct {
	Log
	positions []walstream.Position
}

func (l positionLog) Floor(_ string, limit walstream.Position) (walstream.Position, bool) {
	for _, p := range slices.Backward(l.positions) {
		if p.Compare(limit) <= 0 {
			return p, true
		}
	}
	return walstream.Position{}, false
}

// TestResumeNeedsProof checks that a client can resume only where the change log can prove that no change is
// missed. Elsewhere, such as after a commit lost in a failover, the client must start over with all rows.
func TestResumeNeedsProof(t *testing.T) {
	l := &store{dir: t.TempDir()}
	t.Cleanup(func() { testenv.Must(t, l.close()) })
	commit := func(h head) {
		testenv.Must(t, l.addHead(entryHead, h))
		testenv.Must(t, l.add(entryEnd, []byte("{}")))
		testenv.Must(t, l.commit(h.Post))
	}
	testenv.Must(t, l.rotate(kept(1, 10), "restored from the archive"))
	testenv.Must(t, l.mark(kept(2, 10)))
	commit(head{Pre: kept(2, 10), Post: kept(2, 12)})
	commit(head{Pre: kept(3, 15), Post: kept(3, 16)}) // TXIDs 13 to 15 produced no events, so they have no entries.
	commit(head{Pre: kept(3, 16), Post: kept(4, 20), Merged: true})
	testenv.Must(t, l.mark(kept(4, 23)))
	f := &Feed{store: l, cfg: Config{Database: laggingDatabase{}, Log: positionLog{positions: []walstream.Position{kept(2, 13), kept(4, 21)}}}}
	resets := func(from id) (begun bool) {
		r := &reader{feed: f, send: func(e Event) error { begun = e.Type == Begin; return nil }}
		if err := r.resume(t.Context(), from); err != nil {
			t.Error(err)
		}
		return begun
	}
	for _, c := range []struct {
		name  string
		from  id
		reset bool
	}{
		{"start of the change log", id{at: kept(1, 10)}, false},
		{"before the start", id{at: kept(1, 9)}, true},
		{"commit that the archive lacked", id{at: lost(1, 11)}, true},
		{"event of that commit", id{at: lost(1, 11), event: 1}, true},
		{"end of a transaction", id{at: kept(2, 12)}, false},
		{"event of a transaction", id{at: kept(2, 12), event: 1}, false},
		{"same epoch and TXID, other checksum", id{at: lost(2, 12)}, true},
		{"inside a transaction", id{at: kept(2, 11)}, true},
		{"commit without events before a transaction", id{at: kept(2, 13)}, false},
		{"commit without events before a mark", id{at: kept(4, 21)}, false},
		{"beyond the branch point of an earlier epoch", id{at: lost(2, 14)}, true},
		{"last commit of an earlier epoch", id{at: kept(2, 15)}, false},
		{"event of a merged transaction", id{at: kept(3, 16), mergedEvent: 1}, false},
		{"event of another node's merged transaction", id{at: kept(2, 10), mergedEvent: 1}, true},
		{"event of a transaction that is merged here", id{at: kept(4, 20), event: 1}, true},
		{"end of the change log", id{at: kept(4, 23)}, false},
		{"end of the change log, other checksum", id{at: lost(4, 23)}, true},
	} {
		if got := resets(c.from); got != c.reset {
			t.Errorf("%s: reset is %v, want %v", c.name, got, c.reset)
		}
	}

	ahead := make(chan bool, 1)
	go func() { ahead <- resets(id{at: kept(4, 24)}) }()
	// The goroutine must block until the commit below. Give it time to return early, so that the test would
	// catch that bug.
	time.Sleep(dbtest.Briefly)
	commit(head{Pre: kept(4, 23), Post: kept(4, 24)})
	if <-ahead {
		t.Error("a reader ahead of a lagging change log was reset")
	}
}

// laggingDatabase is on a node that has no evidence about any commit.
type laggingDatabase struct{ Database }

func (laggingDatabase) Fate(walstream.Position, time.Time) fate.Fate { return fate.Pending }

// foreignDatabase is on a node that knows that the cluster lacks every commit that a reader names.
type foreignDatabase struct{ Database }

func (foreignDatabase) Fate(walstream.Position, time.Time) fate.Fate { return fate.Lost }

func TestReaderAheadIsResetOnlyIfItsCommitIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &store{dir: t.TempDir()}
		defer func() { testenv.Must(t, l.close()) }()
		testenv.Must(t, l.rotate(kept(1, 10), "created"))
		for db, want := range map[Database]error{laggingDatabase{}: ErrStalled, foreignDatabase{}: nil} {
			begun := false
			r := &reader{feed: &Feed{store: l, cfg: Config{Database: db, Log: positionLog{}}},
				send: func(e Event) error { begun = e.Type == Begin; return nil }}
			if err := r.resume(t.Context(), id{at: kept(1, 11)}); !errors.Is(err, want) || begun != (want == nil) {
				t.Errorf("%T: got %v, reset: %v", db, err, begun)
			}
		}
	})
}
