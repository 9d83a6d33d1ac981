package archiver

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// TestTested checks that a test restore runs soon after the first upload and then about weekly, regardless
// of failovers.
func TestTested(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.newTerm(testPolicy())
		w.commit()
		time.Sleep(time.Minute)
		if s := w.archiver.Status(testDB); w.eventCount(KindTest) != 1 || s.Tested.TXID != w.pos.TXID || s.Err != nil {
			w.t.Errorf("after a minute it was tested %d times, %+v", w.eventCount(KindTest), s)
		}
		for range 4 * 7 * 2 {
			time.Sleep(12 * time.Hour)
			w.newTerm(testPolicy())
		}
		time.Sleep(time.Minute)
		// Expect the first test restore and four or five more in four weeks. The number varies because the
		// weekly interval is randomly shortened by up to a quarter.
		if n := w.eventCount(KindTest); n < 5 || n > 6 {
			w.t.Errorf("in four weeks it was tested %d times", n)
		}
		if r := w.Report(testDB); time.Since(r.Tested.At) > 7*24*time.Hour || r.Tested.TXID != w.pos.TXID {
			w.t.Errorf("the cluster was told %+v", r.Tested)
		}
	})
}

// TestNeverTested checks that a policy can disable periodic test restores, and that an explicitly requested
// test restore still runs.
func TestNeverTested(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		p := testPolicy()
		p.Test = -1
		w.newTerm(p)
		w.commit()
		time.Sleep(30 * 24 * time.Hour)
		if n, s := w.eventCount(KindTest), w.archiver.Status(testDB); n != 0 || s.Err != nil {
			w.t.Errorf("it was tested %d times: %v", n, s.Err)
		}
		got, err := w.archiver.Test(w.t.Context(), testDB)
		if err != nil || got.TXID != w.pos.TXID || w.eventCount(KindTest) != 1 {
			w.t.Errorf("%+v, %v, want transaction %d", got, err, w.pos.TXID)
		}
	})
}

// corruptSnapshot flips a bit in the middle of the newest snapshot and returns the snapshot's key. The
// archiver's quick restorability check misses this damage, because it does not validate pages.
func (w *world) corruptSnapshot() (key string) {
	w.t.Helper()
	plan, err := restore.NewSource(w.store, testDB).Plan(w.t.Context(), restore.Target{})
	if err != nil {
		w.t.Fatal(err)
	}
	key = plan.Steps[0].Key()
	b, err := readManifest(w.t.Context(), w.store, key)
	if err != nil {
		w.t.Fatal(err)
	}
	b[len(b)/2] ^= 0x10
	w.store.Corrupt(key, b)
	return key
}

// TestFindsWrongByte checks that a corrupt byte in the snapshot of an idle database is found and repaired
// within a week. This must also work after a failover to a primary that has no commits to archive.
func TestFindsWrongByte(t *testing.T) {
	t.Parallel()
	for _, idle := range []bool{false, true} {
		inWorld(t, func(w *world) {
			w.newTerm(testPolicy())
			w.commit()
			time.Sleep(25 * time.Hour)
			if idle {
				w.newTerm(testPolicy())
				time.Sleep(time.Minute)
			}
			key := w.corruptSnapshot()
			if _, _, _, err := restore.NewSource(w.store, testDB).Prove(w.t.Context(), nil, nil); err != nil {
				w.t.Errorf("the plan sees it: %v", err)
			}
			if _, err := w.restored(restore.Target{}); err == nil {
				w.t.Errorf("%s has a wrong byte, and can be restored", key)
			}
			time.Sleep(7 * 24 * time.Hour)
			w.wantRestored(restore.Target{}, w.pos.TXID)
			s := w.archiver.Status(testDB)
			if w.eventCount(KindDamage) != 1 || s.Err != nil || time.Since(s.Tested.At) > 7*24*time.Hour {
				w.t.Errorf("idle %v: damage was found %d times: %+v", idle, w.eventCount(KindDamage), s)
			}
		})
	}
}

// unrestorable is a store that damages the first page of each new snapshot while spoil is set.
type unrestorable struct {
	*store.Memory
	spoil *atomic.Bool
}

func (s unrestorable) Put(ctx context.Context, key string, body store.Body, meta store.Meta) error {
	if err := s.Memory.Put(ctx, key, body, meta); err != nil || !s.spoil.Load() || !strings.Contains(key, "/0009/") {
		return err
	}
	b, err := readManifest(ctx, s.Memory, key)
	if err == nil {
		b[200] ^= 0x10
		s.Corrupt(key, b)
	}
	return err
}

func TestDamageIsReportedUntilATestRestorePasses(t *testing.T) {
	t.Parallel()
	for _, interval := range []time.Duration{testPolicy().Test, -1} {
		inWorld(t, func(w *world) {
			p, spoil := testPolicy(), new(atomic.Bool)
			p.Test = interval
			spoil.Store(true)
			w.wrap = func(store.Store) store.Store { return unrestorable{w.store, spoil} }
			w.newTerm(p)
			w.commitAndArchive()
			if _, err := w.archiver.Test(w.t.Context(), testDB); err == nil {
				w.t.Fatal("the test restore has passed")
			}
			for range 60 {
				time.Sleep(10 * time.Second)
				if w.archiver.Status(testDB).Err == nil {
					w.t.Fatal("no error, although the new snapshots cannot be restored either")
				}
			}
			if n := w.eventCount(KindSnapshot); n > 6 {
				w.t.Errorf("%d snapshots in ten minutes, want a backoff", n)
			}
			spoil.Store(false)
			time.Sleep(time.Hour)
			if err := w.archiver.Status(testDB).Err; err != nil {
				w.t.Errorf("interval %s: after a repair: %v", interval, err)
			}
		})
	}
}

func TestNextPrimaryRepeatsAFailedTestRestore(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.newTerm(testPolicy())
		w.commitAndArchive()
		time.Sleep(time.Minute)
		w.corruptSnapshot()
		w.store.Inject(store.Fault{Kind: store.KindPut, Err: errTest})
		if _, err := w.archiver.Test(w.t.Context(), testDB); err == nil {
			w.t.Fatal("the test restore has passed")
		}
		time.Sleep(time.Minute)
		w.newTerm(testPolicy())
		w.store.Inject()
		time.Sleep(time.Minute)
		w.wantRestored(restore.Target{}, w.pos.TXID)
		if err := w.archiver.Status(testDB).Err; err != nil {
			w.t.Errorf("after the repair: %v", err)
		}
	})
}

// TestRenewed checks that an idle database's archive is uploaded again periodically, so that a bucket rule that
// deletes old objects cannot destroy it. The database must stay restorable even while such an upload fails.
func TestRenewed(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "simulates a long run of the archiver")
	inWorld(t, func(w *world) {
		w.newTerm(testPolicy())
		w.commit()
		retention := testPolicy().Retention
		for day := range 200 {
			switch day {
			case 29:
				w.store.Inject(store.Fault{Kind: store.KindPut, Key: "app/*/0009/*", Err: errTest})
			case 31:
				w.store.Inject()
			case 100:
				w.newTerm(testPolicy())
			}
			time.Sleep(24 * time.Hour)
			w.wantRestored(restore.Target{}, w.pos.TXID)
			plan, err := restore.NewSource(w.store, testDB).Plan(w.t.Context(), restore.Target{})
			if err != nil {
				w.t.Fatal(err)
			}
			for _, step := range plan.Steps {
				for _, key := range []string{step.Key(), step.Folder.Folder.Manifest()} {
					o, err := w.store.Stat(w.t.Context(), key)
					if err != nil || time.Since(o.Modified) > 2*retention {
						w.t.Errorf("day %d: %s was written %s ago, %v", day, key, time.Since(o.Modified), err)
					}
				}
			}
		}
		if keys := w.keys(); strings.Contains(keys, "/0008/") {
			w.t.Errorf("a second copy is left:\n%s", keys)
		}
	})
}

// TestExpired checks that an error is reported if the archive has not been verified for too long.
func TestExpired(t *testing.T) {
	now := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	p, hour := testPolicy(), time.Hour
	for _, c := range []struct {
		// These fields say how long ago the last restorability check (proven), the last test restore (tested)
		// and the node's start (since) took place. For the first two, 0 means never.
		proven, tested, since time.Duration
		want                  string
	}{
		{hour, 24 * hour, 1000 * hour, ""},
		{0, 0, 1000 * hour, ""},
		{29 * hour, 300 * hour, 1000 * hour, ""},
		{31 * hour, 24 * hour, 1000 * hour, "restorability check was at 2026-02-28T05:00:00Z, up to transaction 7; the next has been due since 2026-03-01T05:00:00Z"},
		// The archive was last verified long ago, but the node started only an hour ago, so no error is
		// reported yet.
		{1000 * hour, 1000 * hour, hour, ""},
		{hour, 340 * hour, 1000 * hour, "last successful test restore was at"},
	} {
		r := Report{TXID: 9}
		if c.proven != 0 {
			r.Proven = Proof{TXID: 7, At: now.Add(-c.proven)}
		}
		if c.tested != 0 {
			r.Tested = Proof{TXID: 7, At: now.Add(-c.tested)}
		}
		err := r.Expired(p, now.Add(-c.since), now)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
