package archiver

import (
	"context"
	"iter"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// lateListings is a store that serves every object by name, but omits the hidden ones from its listings. It lists a
// directory only if that has a visible object.
type lateListings struct {
	store.Store
	hidden func(store.Object) bool
}

func (s lateListings) List(ctx context.Context, prefix, after string, delimited bool) iter.Seq2[store.Object, error] {
	visible := func(entry store.Object) bool {
		if !strings.HasSuffix(entry.Key, "/") {
			return !s.hidden(entry)
		}
		for range s.List(ctx, entry.Key, "", false) {
			return true
		}
		return false
	}
	return func(yield func(store.Object, error) bool) {
		for o, err := range s.Store.List(ctx, prefix, after, delimited) {
			if err == nil && !visible(o) {
				continue
			}
			if !yield(o, err) {
				return
			}
		}
	}
}

// hideFromListings makes the archivers that are started from now on use a [lateListings] store.
func (w *world) hideFromListings(hidden func(store.Object) bool) {
	w.wrap = func(s store.Store) store.Store { return lateListings{s, hidden} }
}

// archiveCommit commits a transaction, and waits until it is a segment of its own.
func (w *world) archiveCommit() {
	w.t.Helper()
	w.commit()
	testenv.Must(w.t, w.archiver.Flush(w.t.Context(), testDB))
}

// wantVerified checks that the archive passes the check of a stop without any wait for a repair.
func (w *world) wantVerified() {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), recheckFirst/2)
	defer cancel()
	testenv.Must(w.t, w.archiver.Verify(ctx, testDB))
}

func TestLateListingIsNoDamage(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		act       func(*world)
		snapshots int
	}{
		"last segments": {func(w *world) { w.archiveCommit(); w.archiveCommit() }, 1},
		"new epoch":     {func(w *world) { w.newTerm(testPolicy()); w.archiveCommit() }, 1},
		"last segment of the previous primary": {func(w *world) {
			w.archiveCommit()
			time.Sleep(testPolicy().Progress)
			w.newTerm(testPolicy())
		}, 1},
		"segments of both primaries": {func(w *world) {
			w.archiveCommit()
			time.Sleep(testPolicy().Progress)
			w.newTerm(testPolicy())
			// A random commit may rewrite every page. The page size could then have changed, so a snapshot replaces the segment.
			w.randomize(2, 2)
			testenv.Must(w.t, w.archiver.Flush(w.t.Context(), testDB))
		}, 1},
		"requested snapshot": {func(w *world) {
			w.archiveCommit()
			_, err := w.archiver.Snapshot(w.t.Context(), testDB)
			testenv.Must(w.t, err)
		}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.hideFromListings(func(o store.Object) bool { return time.Since(o.Modified) < time.Minute })
				w.newTerm(testPolicy())
				time.Sleep(2 * time.Minute) // the first test restore finds no object, and is repeated
				w.mu.Lock()
				delete(w.events, KindError)
				w.mu.Unlock()
				c.act(w)
				w.wantVerified()
				time.Sleep(2 * listingLag)
				w.wantIntact(c.snapshots)
			})
		})
	}
}

func TestListingThatSkipsASegmentIsNoDamage(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.hideFromListings(func(o store.Object) bool { return strings.HasSuffix(o.Key, "3.ltx") })
		w.newTerm(testPolicy())
		time.Sleep(time.Minute)
		for range 3 {
			w.archiveCommit()
		}
		w.wantVerified()
		w.wantIntact(1)
	})
}

func TestSegmentThatIsNeverListedIsReplaced(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.hideFromListings(func(o store.Object) bool { return strings.Contains(o.Key, "/0000/") })
		w.newTerm(Policy{Compaction: []time.Duration{}}.WithDefaults())
		time.Sleep(time.Minute)
		w.archiveCommit()
		time.Sleep(listingLag + time.Minute)
		plan, err := restore.NewSource(w.termStore, testDB).Plan(w.t.Context(), restore.Target{})
		if err != nil || plan.TXID != w.pos.TXID {
			w.t.Errorf("plan = %+v, %v; want transaction %d", plan, err, w.pos.TXID)
		}
	})
}

func TestDeletedRecentSegmentIsDamage(t *testing.T) {
	t.Parallel()
	afterFirstCheck(t, "last segment", func(w *world) {
		w.archiveCommit()
		w.store.Corrupt(w.archiver.Newest(), nil)
		if err := w.archiver.verify(w.t.Context(), testDB, w.pos.TXID); !Unusable(err) {
			w.t.Errorf("the check returned %v, want the damage", err)
		}
	})
}

func TestUnlistedHoldsUploadsUntilACheckSeesThem(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		lag := time.Minute
		w.hideFromListings(func(o store.Object) bool { return strings.Contains(o.Key, "/0000/") && time.Since(o.Modified) < lag })
		w.newTerm(Policy{Compaction: []time.Duration{}, Test: -1}.WithDefaults())
		time.Sleep(time.Minute)
		want := func(count int, wantLagged bool) {
			w.t.Helper()
			if uploads, lagged := w.archiver.Unlisted(); len(uploads) != count || lagged != wantLagged {
				w.t.Errorf("Unlisted() = %v, %t; want %d uploads, %t", uploads, lagged, count, wantLagged)
			}
		}
		want(0, false)
		w.archiveCommit()
		want(1, false)
		w.wantVerified()
		want(1, true)
		time.Sleep(lag)
		w.wantVerified()
		want(0, true)
	})
}
