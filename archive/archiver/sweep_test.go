package archiver

import (
	"errors"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// sweepPolicy returns a policy under which merged segments expire quickly.
func sweepPolicy() Policy {
	return Policy{
		Compaction: []time.Duration{5 * time.Second, 30 * time.Second}, Snapshot: time.Hour, Retention: time.Hour,
		Detail: []time.Duration{time.Minute, 3 * time.Minute}, Grace: 30 * time.Second,
	}.WithDefaults()
}

// TestDeletesWait checks the two preconditions for deleting an expired object. The archiver must have reported
// the planned deletion to the cluster, and the delay set by Policy.Grace must have passed.
func TestDeletesWait(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "simulates a long run of the archiver")
	inWorld(t, func(w *world) {
		t := w.t
		w.newTerm(sweepPolicy())
		before, gone := w.store.Keys(), 0
		for second := range 1200 {
			w.allowReports(second/200%2 == 0)
			w.commit()
			time.Sleep(time.Second)
			now := w.store.Keys()
			for _, key := range before {
				if _, there := slices.BinarySearch(now, key); there {
					continue
				}
				gone++
				if !w.deletionAllowed(key, sweepPolicy().Grace) {
					t.Fatalf("%s was deleted after %d s; the cluster was told last of %+v", key, second, w.decided[max(0, len(w.decided)-3):])
				}
			}
			before = now
		}
		if gone < 100 {
			t.Errorf("%d objects were deleted: too few to show anything", gone)
		}
	})
}

// deletionAllowed reports whether the archiver was allowed to delete the object with the given key. The
// archiver must have reported the planned deletion to the cluster. The plan must also be at least as old as the
// given duration.
func (w *world) deletionAllowed(key string, grace time.Duration) bool {
	w.t.Helper()
	dir, name := path.Split(key)
	folder, level := path.Split(path.Clean(dir))
	_, epoch, err := layout.ParseEpochFolder(folder)
	if err != nil {
		w.t.Fatal(err)
	}
	l := layout.Level(level[len(level)-1] - '0')
	segment, err := layout.ParseName(l, name)
	if err != nil {
		w.t.Fatal(err)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.ContainsFunc(w.decided, func(r Range) bool {
		return r.covers(Range{Epoch: epoch, Level: l, Max: segment.Max}) && time.Since(r.At) >= grace
	})
}

// TestMergedGo checks that small archive segments are deleted some time after compaction has merged them into
// larger ones.
func TestMergedGo(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "simulates a long run of the archiver")
	inWorld(t, func(w *world) {
		w.newTerm(sweepPolicy())
		time.Sleep(10 * time.Minute)
		w.run(10*time.Minute, time.Second)
		raw := 0
		for _, key := range w.store.Keys() {
			if strings.Contains(key, "/0000/") {
				raw++
			}
		}
		if all := w.eventCount(KindSegment); raw == 0 || raw > all/3 {
			w.t.Errorf("%d of %d segments are left after 10 minutes, want those of the last one or two", raw, all)
		}
	})
}

// TestKeptWithoutDelete checks that archiving continues without errors while deletions are denied, and that
// cleanup resumes once they are allowed.
func TestKeptWithoutDelete(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "simulates a long run of the archiver")
	inWorld(t, func(w *world) {
		w.store.Inject(store.Fault{Kind: store.KindDelete, Err: store.ErrDenied})
		w.newTerm(sweepPolicy())
		w.run(30*time.Minute, 3*time.Second)
		all := len(w.store.Keys())
		if s := w.archiver.Status(testDB); s.Err != nil || w.eventCount(KindError) != 0 || w.eventCount(KindDelete) != 0 {
			w.t.Errorf("%v; %d errors, %d deletes", s.Err, w.eventCount(KindError), w.eventCount(KindDelete))
		}
		if s := w.archiver.Status(testDB); !errors.Is(s.Warning, store.ErrDenied) {
			w.t.Errorf("warning: %v", s.Warning)
		}
		if tries := w.requestCount(store.KindDelete); tries == 0 || tries > 2 {
			w.t.Errorf("%d requests to delete in half an hour", tries)
		}
		w.store.Inject()
		w.run(retryDenied, 10*time.Second)
		if left := len(w.store.Keys()); left > all/2 {
			w.t.Errorf("%d objects are left of %d once they may be deleted", left, all)
		}
	})
}

// If one epoch's manifest is corrupt, old archive objects still expire in later epochs. Nothing expires in that
// epoch or in earlier ones.
func TestSweepWithCorruptManifest(t *testing.T) {
	st := store.NewMemory(nil)
	archivetest.Build(t, st, "app", "epoch 1\nsnapshot 1\nepoch 2 parent 1 branch 1\nraw 2-3\nepoch 3 parent 2 branch 3\nraw 4-5\nsnapshot 5")
	st.Corrupt(layout.EpochFolder("app", 2, false).Manifest(), []byte("{"))
	folders, corrupt, err := listFolders(t.Context(), st, "app")
	if err != nil {
		t.Fatal(err)
	}
	if corrupt != layout.EpochFolder("app", 2, false).Manifest() {
		t.Errorf("corrupt manifest: %q", corrupt)
	}
	ranges, _ := sweepable(sweepPolicy(), exemptions{}, folders, time.Now().AddDate(1, 0, 0))
	if len(ranges) == 0 || slices.ContainsFunc(ranges, func(r Range) bool { return r.Epoch != 3 }) {
		t.Errorf("expired: %+v, want only objects of epoch 3", ranges)
	}
}
