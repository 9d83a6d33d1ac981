package archiver

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// TestArchive checks that constant writes produce about one segment per second, and that the segments are
// compacted and restorable. Ten idle hours must then cause no uploads and at most 20 list requests.
func TestArchive(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		t := w.t
		w.newTerm(testPolicy())
		w.run(10*time.Minute, 200*time.Millisecond)
		time.Sleep(2 * time.Second)
		if n := w.eventCount(KindSegment); n < 500 || n > 600 {
			t.Errorf("%d segments in 10 minutes", n)
		}
		if n := w.eventCount(KindCompaction); n < 20 || n > 24 {
			t.Errorf("%d compactions in 10 minutes, want 20 of 30 s and 2 of 5 min", n)
		}
		if w.reportCount > 65 {
			t.Errorf("the cluster was told %d times in 10 minutes", w.reportCount)
		}
		w.wantRestored(restore.Target{}, w.pos.TXID)
		for range 10 {
			txid := 20 + walstream.TXID(w.rnd.Uint64N(uint64(w.pos.TXID-20)))
			got, err := w.restored(restore.Target{TXID: txid, Before: true})
			if err != nil || got > txid || got+7 < txid {
				t.Errorf("restored to transaction %d: %d, %v", txid, got, err)
			}
			at := w.times[txid]
			got, err = w.restored(restore.Target{Time: at})
			if err != nil || w.times[got].After(at) || at.Sub(w.times[got]) > 1300*time.Millisecond {
				t.Errorf("restored to %v: %d of %v, %v", at, got, w.times[got], err)
			}
		}
		time.Sleep(time.Hour) // let the pending jobs finish
		puts, lists := w.requestCount(store.KindPut), w.requestCount(store.KindList)
		time.Sleep(10 * time.Hour)
		puts, lists = w.requestCount(store.KindPut)-puts, w.requestCount(store.KindList)-lists
		if puts != 0 || lists > 2*10 { // the hourly restorability check makes two list requests
			t.Errorf("%d puts and %d lists in 10 idle hours", puts, lists)
		}
	})
}

// TestTerms checks that a new primary continues the existing archive without taking a snapshot. If there are no
// new commits, the primary must write only the probe of the store's clock, and must send no requests for a minute
// after its initial check.
func TestTerms(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		t := w.t
		for range 10 {
			w.newTerm(testPolicy())
			w.run(time.Duration(w.rnd.IntN(50))*100*time.Millisecond, 100*time.Millisecond)
			w.stop() // Stop without a flush, so that the next term may find unarchived commits.
			w.commit()
		}
		w.newTerm(testPolicy())
		// Give the new primary time to verify the archive and record its progress.
		time.Sleep(time.Minute)
		w.wantRestored(restore.Target{}, w.pos.TXID)
		if n := w.eventCount(KindSnapshot); n != 1 {
			t.Errorf("%d snapshots, want the first one only", n)
		}
		objects, puts := len(w.store.Keys()), w.requestCount(store.KindPut)
		for range 5 {
			w.newTerm(testPolicy())
			time.Sleep(2 * proveFirst)
			checked := w.requestCount(store.Kinds()...)
			time.Sleep(time.Minute)
			if more := w.requestCount(store.Kinds()...) - checked; more != 0 {
				t.Errorf("idle term: %d requests after the first check", more)
			}
		}
		if after, written := len(w.store.Keys()), w.requestCount(store.KindPut); after != objects || written != puts+5 {
			t.Errorf("idle terms: %d objects more, %d writes", after-objects, written-puts)
		}
	})
}

// TestLostAnswers checks that everything is eventually archived despite lost responses and failed uploads.
func TestLostAnswers(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		t := w.t
		w.store.Inject(store.Fault{Kind: store.KindPut, Skip: 1, Times: 3, Lost: errTest})
		w.newTerm(testPolicy())
		w.run(5*time.Second, 100*time.Millisecond)
		w.store.Inject(store.Fault{Kind: store.KindPut, Times: 5, Err: errTest})
		w.run(30*time.Second, 100*time.Millisecond)
		w.store.Inject(store.Fault{Kind: store.KindPut, Key: testDB + "/*/0001/*", Times: 2, Lost: errTest})
		w.run(60*time.Second, 100*time.Millisecond)
		time.Sleep(2 * time.Minute)
		w.wantRestored(restore.Target{}, w.pos.TXID)
		if s := w.archiver.Status(testDB); s.Err != nil || s.Transactions != 0 || s.Bytes != 0 || !s.Since.IsZero() {
			t.Errorf("status %+v", s)
		}
	})
}

// TestMajority checks that transactions are not archived until they are durable on a quorum, even if a
// snapshot is requested.
func TestMajority(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		t := w.t
		for _, begun := range []bool{false, true} {
			sure := w.pos
			w.setCommitted(sure)
			if !begun {
				w.commit()
				w.newTerm(testPolicy())
			}
			w.run(time.Minute, 100*time.Millisecond)
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			if _, err := w.archiver.Snapshot(ctx, testDB); err == nil {
				t.Error("a snapshot was made")
			}
			cancel()
			if begun {
				w.wantRestored(restore.Target{}, sure.TXID)
			} else if keys := w.store.Keys(); len(keys) > 0 {
				t.Errorf("it is archived: %v", keys)
			}
			w.setCommitted(walstream.Position{})
			w.commit()
			time.Sleep(retryLongest + 5*time.Second)
			w.wantRestored(restore.Target{}, w.pos.TXID)
		}
	})
}

// TestBacklog checks that the status shows the backlog during a store outage, and that the backlog is then
// uploaded in several segments.
func TestBacklog(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "is slow")
	inWorld(t, func(w *world) {
		t := w.t
		p := testPolicy()
		p.SegmentBytes = 10 * testPageSize
		w.newTerm(p)
		w.run(5*time.Second, 100*time.Millisecond)
		w.store.Inject(store.Fault{Err: errTest})
		at := time.Now()
		w.run(10*time.Minute, time.Second)
		s := w.archiver.Status(testDB)
		if s.Err == nil || s.Transactions < 590 || s.Bytes < 59000 || s.Since.Sub(at).Abs() > 3*time.Second {
			t.Errorf("status with the store away: %+v", s)
		}
		w.store.Inject()
		segments := w.eventCount(KindSegment)
		time.Sleep(retryLongest + 20*time.Second)
		if n := w.eventCount(KindSegment) - segments; n < 10 {
			t.Errorf("%d segments, want the backlog in parts", n)
		}
		w.wantRestored(restore.Target{}, w.pos.TXID)
		if s := w.archiver.Status(testDB); s.Err != nil || s.Transactions != 0 {
			t.Errorf("status: %+v", s)
		}
	})
}

// TestGap checks that the archive continues from a snapshot if the log has dropped unarchived transactions,
// and that earlier points stay restorable.
func TestGap(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "is slow")
	inWorld(t, func(w *world) {
		t := w.t
		w.newTerm(testPolicy())
		w.run(5*time.Second, 100*time.Millisecond)
		time.Sleep(2 * time.Second)
		before := w.pos.TXID
		w.store.Inject(store.Fault{Err: errTest})
		w.run(10*time.Minute, 100*time.Millisecond)
		then := time.Now().Add(-5 * time.Minute)
		if _, err := w.log.Trim(func(string) walstream.Position { return walstream.Position{} }, 100<<10); err != nil {
			t.Fatal(err)
		}
		if first := w.log.First(testDB); first.TXID <= before {
			t.Fatalf("the log still begins at %v", first)
		}
		w.store.Inject()
		w.run(2*retryLongest, time.Second)
		time.Sleep(20 * time.Second)
		w.wantRestored(restore.Target{}, w.pos.TXID)
		for _, in := range []restore.Target{{TXID: before + 100}, {Time: then}} {
			if _, err := w.restored(in); !errors.Is(err, restore.ErrBetween) || !strings.Contains(err.Error(), fmt.Sprintf("transaction %d at ", before)) {
				t.Errorf("restored to %+v, which was lost: %v", in, err)
			}
			in.Before = true
			w.wantRestored(in, before)
		}
		if n := w.eventCount(KindSnapshot); n != 2 {
			t.Errorf("%d snapshots, want 2", n)
		}
	})
}

// TestOtherLine rolls the database back past commits that are already archived, as recovery from quorum loss
// can do. The next primary's commits must be restorable without a new snapshot.
func TestOtherLine(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		t := w.t
		w.newTerm(testPolicy())
		w.run(20*time.Second, 100*time.Millisecond)
		time.Sleep(2 * time.Second)
		w.stop()
		back := w.pos.TXID - 55
		pos, _ := w.log.At(testDB, back)
		if err := w.log.Void(testDB, pos); err != nil {
			t.Fatal(err)
		}
		w.pos, w.pages = pos, w.history[back]
		w.count = uint32(len(w.pages))
		w.pages = map[uint32][]byte{}
		for no, b := range w.history[back] {
			w.pages[no] = b
		}
		for txid := range w.history {
			if txid > back {
				delete(w.history, txid)
			}
		}
		w.newTerm(testPolicy())
		w.run(20*time.Second, 100*time.Millisecond)
		time.Sleep(2 * time.Second)
		w.wantRestored(restore.Target{}, w.pos.TXID)
		if n := w.eventCount(KindSnapshot); n != 1 {
			t.Errorf("%d snapshots, want 1: a boundary was on the line", n)
		}
	})
}

// TestSnapshot checks that snapshots are built from the archive's own objects, and that the archive becomes
// restorable again after a segment is damaged.
func TestSnapshot(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		t := w.t
		w.newTerm(testPolicy())
		w.run(100*time.Second, 100*time.Millisecond)
		pos, err := w.archiver.Snapshot(t.Context(), testDB)
		if err != nil || pos.TXID != w.pos.TXID {
			t.Fatalf("snapshot at %v, error %v; want %v", pos, err, w.pos)
		}
		w.wantRestored(restore.Target{}, w.pos.TXID)
		again, err := w.archiver.Snapshot(t.Context(), testDB)
		if err != nil || again.TXID != pos.TXID {
			t.Errorf("snapshot again at %v, error %v", again, err)
		}
		if n := w.opened(); n != 1 {
			t.Errorf("the database was read %d times, want only for the first snapshot", n)
		}
		w.run(10*time.Second, 100*time.Millisecond)
		time.Sleep(2 * time.Second)
		var last string
		for _, k := range w.store.Keys() {
			if strings.Contains(k, "/0000/") {
				last = k
			}
		}
		w.store.Corrupt(last, []byte("not what it was"))
		if _, err := w.restored(restore.Target{}); err == nil {
			t.Error("a damaged archive was restored")
		}
		time.Sleep(2 * time.Minute) // wait for the archiver to find and repair the damaged segment
		w.wantRestored(restore.Target{}, w.pos.TXID)
		w.commit()
		time.Sleep(5 * time.Second)
		w.wantRestored(restore.Target{}, w.pos.TXID)
	})
}

// TestNewestIsRemoved checks that an archive that lost its newest object restores to the preceding state,
// and that the primary detects, reports and repairs the loss.
func TestNewestIsRemoved(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		t := w.t
		w.newTerm(testPolicy())
		w.run(70*time.Second, 100*time.Millisecond)
		time.Sleep(2 * time.Second)
		keys := slices.DeleteFunc(w.store.Keys(), func(k string) bool { return !strings.Contains(k, "/0000/") })
		last := keys[len(keys)-1]
		w.store.Corrupt(last, nil)
		if got, err := w.restored(restore.Target{}); err != nil || got >= w.pos.TXID || got+20 < w.pos.TXID {
			t.Errorf("without %s: restored to %d of %d, %v", last, got, w.pos.TXID, err)
		}
		lastReport := w.eventCount(KindError)
		time.Sleep(2 * time.Minute)
		if w.eventCount(KindError) == lastReport {
			t.Error("nobody has missed it")
		}
		w.wantRestored(restore.Target{}, w.pos.TXID)
	})
}

// TestRetention checks that expired objects and old merged segments are deleted, and that the whole
// retention period stays restorable.
func TestRetention(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "simulates a long run of the archiver")
	inWorld(t, func(w *world) {
		t := w.t
		p := Policy{
			Compaction: []time.Duration{5 * time.Second, 30 * time.Second}, Snapshot: 5 * time.Minute, Retention: 20 * time.Minute,
			Detail: []time.Duration{4 * time.Minute, 10 * time.Minute}, Grace: 30 * time.Second,
		}.WithDefaults()
		for range 3 {
			w.newTerm(p)
			w.run(15*time.Minute, 1500*time.Millisecond)
		}
		time.Sleep(2 * time.Second)
		w.wantRestored(restore.Target{}, w.pos.TXID)
		if n := len(w.store.Keys()); n > 400 {
			t.Errorf("%d objects are left\n%s", n, w.keys())
		}
		for _, k := range w.store.Keys() {
			if strings.HasPrefix(k, testDB+"/"+walstream.Epoch(2).String()) {
				t.Errorf("%s is left of the oldest folder", k)
			}
		}
		for age := time.Duration(0); age < p.Retention; age += 30 * time.Second {
			at := time.Now().Add(-age)
			got, err := w.restored(restore.Target{Time: at})
			if err != nil || w.times[got].After(at) || at.Sub(w.times[got]) > 31*time.Second {
				t.Errorf("restored to %v before now: %d of %v, %v", age, got, at.Sub(w.times[got]), err)
			}
		}
		if len(w.Report(testDB).Deletes) > maxDeletes/4 {
			t.Errorf("%d deletes are pending: %+v", len(w.report.Deletes), w.report.Deletes)
		}
	})
}

// TestManyIdle checks that idle databases are cheap. One archived database and a thousand empty ones must
// together cause one to five store requests in a day.
func TestManyIdle(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		t := w.t
		w.newTerm(testPolicy())
		for i := range 1000 {
			w.archiver.Database("idle" + walstream.TXID(i).String())
		}
		time.Sleep(2 * time.Hour)
		asked := w.requestCount(store.Kinds()...)
		time.Sleep(24 * time.Hour)
		if n := w.requestCount(store.Kinds()...) - asked; n < 1 || n > 5 {
			t.Errorf("%d requests in an idle day", n)
		}
	})
}
