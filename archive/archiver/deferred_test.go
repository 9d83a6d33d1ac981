package archiver

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
)

// addNeighbors makes the archiver count n other databases, which run no jobs.
func (w *world) addNeighbors(n int) {
	a := w.archiver
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := range n {
		a.databases[fmt.Sprint("neighbor", i)] = &Database{a: a, forgotten: true, plan: &planner{}}
	}
}

func TestOnlySchemaRenewalsOfManyDatabasesAreDeferred(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name          string
		neighbors     int
		before, after int // unarchived commits around the renewal
		then          func(*world)
		deferred      bool
		opening       time.Duration
		estimate      time.Duration // of the opening
	}{
		{name: "idle", neighbors: 1000, deferred: true},
		{name: "slow opening", neighbors: 1000, deferred: true, opening: 10 * time.Minute},
		{name: "new commit in a slow opening", neighbors: 1000, then: (*world).commit, opening: time.Hour},
		{name: "first of many", neighbors: 5, deferred: true, estimate: maxOpening, opening: 10 * time.Minute},
		{name: "few databases", neighbors: 5},
		{name: "commit of the old primary", neighbors: 1000, before: 1},
		{name: "commit before the registration", neighbors: 1000, after: 1},
		{name: "new commit", neighbors: 1000, then: (*world).commit},
		{name: "sync", neighbors: 1000, then: func(w *world) {
			began := time.Now()
			if err := w.archiver.FlushVerified(w.t.Context(), testDB); err != nil || time.Since(began) > 0 {
				w.t.Errorf("flush: %v after %v", err, time.Since(began))
			}
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.newTerm(testPolicy())
				w.run(time.Minute, time.Minute)
				w.newTerm(testPolicy())
				w.addNeighbors(tt.neighbors)
				a := w.archiver
				a.Forget(testDB)
				synctest.Wait()
				a.mu.Lock()
				a.opening = max(a.opening, tt.estimate)
				a.mu.Unlock()
				opened := time.Now().Add(tt.opening)
				a.cfg.Opening = func() bool { return time.Now().Before(opened) }
				w.archiver = nil // or a commit would register the database
				for range tt.before + 1 {
					w.commit()
				}
				w.renewal, _ = w.log.LastHeader(testDB)
				for range tt.after {
					w.commit()
				}
				requests := func() int { return w.requestCount(store.KindPut, store.KindList, store.KindGet, store.KindHead) }
				before := requests()
				w.archiver = a
				if a.Database(testDB); tt.then != nil {
					tt.then(w)
				}
				if s := a.Status(testDB); tt.deferred && !s.Since.IsZero() {
					w.t.Errorf("status %+v, want no lag", s)
				}
				time.Sleep(testPolicy().Segment + time.Millisecond)
				if tt.deferred {
					if time.Sleep(max(30*time.Second, tt.opening-time.Minute)); requests() != before {
						w.t.Errorf("%d requests, want none yet", requests()-before)
					}
					time.Sleep(max(30*time.Second, time.Until(opened)+2*openingRecheck))
				}
				w.wantRestored(restore.Target{}, w.pos.TXID)
			})
		})
	}
}

func TestSlowOpeningPostponesTheListingOfTheArchive(t *testing.T) {
	t.Parallel()
	inTenant(t, func(w *tenant) {
		opened := time.Now().Add(10 * time.Minute)
		var listed time.Time
		cfg := w.archiver.cfg
		cfg.Opening = func() bool { return time.Now().Before(opened) }
		cfg.DeleteStore = func(ctx context.Context) (store.Store, error) {
			listed = cmp.Or(listed, time.Now())
			return w.archiver.cfg.DeleteStore(ctx)
		}
		if New(cfg).checkMarks(w.t.Context()); listed.Before(opened) {
			w.t.Errorf("the listing started at %v, want after %v", listed, opened)
		}
	})
}

func TestSlowOpeningPostponesCompactionsButNoUpload(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		merged := func() int {
			return len(slices.DeleteFunc(w.store.Keys(), func(key string) bool { return !strings.Contains(key, "/0001/") }))
		}
		interval := testPolicy().Compaction[0]
		w.newTerm(testPolicy())
		w.run(time.Minute, time.Minute)
		synctest.Wait()
		before, opened := merged(), time.Now().Add(10*interval)
		w.archiver.cfg.Opening = func() bool { return time.Now().Before(opened) }
		w.run(5*interval, interval/4)
		time.Sleep(interval)
		w.wantRestored(restore.Target{}, w.pos.TXID)
		if got := merged() - before; got != 0 {
			w.t.Errorf("%d merged segments were written during the opening, want none", got)
		}
		if time.Sleep(time.Until(opened) + 2*openingRecheck); merged() == before {
			w.t.Errorf("no segments were merged after the opening:\n%s", w.keys())
		}
	})
}

func TestOnlyInheritedSchemaRenewalsWaitForTheOpening(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		page     uint32
		place    walstream.WALPosition
		wantWait bool
	}{
		"renewal":           {page: 1, wantWait: true},
		"commit to page 1":  {page: 1, place: walstream.WALPosition{Frame: 1}},
		"uncaptured change": {page: 2},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.newTerm(testPolicy())
				w.run(time.Minute, time.Minute)
				w.newTerm(testPolicy())
				w.addNeighbors(1000)
				a, opened := w.archiver, time.Now().Add(10*time.Minute)
				a.Forget(testDB)
				synctest.Wait()
				a.cfg.Opening = func() bool { return time.Now().Before(opened) }
				w.archiver = nil // or the transaction would register the database
				w.writePage(c.page, c.place)
				w.archiver = a
				a.Database(testDB)
				time.Sleep(5 * time.Minute)
				if waits := a.Status(testDB).TXID < w.pos.TXID; waits != c.wantWait {
					w.t.Errorf("the upload waits: %t, want %t", waits, c.wantWait)
				}
				time.Sleep(time.Until(opened) + 2*openingRecheck)
				w.wantRestored(restore.Target{}, w.pos.TXID)
			})
		})
	}
}

// writePage logs a transaction that changes one page.
func (w *world) writePage(no uint32, place walstream.WALPosition) {
	w.content.Lock()
	defer w.content.Unlock()
	w.count = max(w.count, no)
	w.set(no)
	h := walstream.Header{Database: testDB, Kind: walstream.KindPages, PageSize: w.pageSize, PageCount: w.count, Time: now(),
		WAL: place, Pre: w.pos, Post: walstream.Position{Epoch: w.epoch, TXID: w.pos.TXID + 1, Checksum: w.sum()}}
	w.pos = h.Post
	w.append(&walstream.Txn{Header: h,
		Pages: func(yield func(walstream.Page, error) bool) { yield(walstream.Page{No: no, Data: w.pages[no]}, nil) }})
	w.remember()
}
