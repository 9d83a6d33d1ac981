package archiver

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
)

// TestTakenInAgain checks that archiving resumes each time a database is unregistered and registered again on
// the same primary. This must work even if the epoch's folder is still empty or its manifest is missing.
func TestTakenInAgain(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		t := w.t
		w.newTerm(testPolicy())
		w.run(5*time.Second, 100*time.Millisecond)
		w.newTerm(testPolicy())
		for i := range 12 {
			w.run(time.Duration(w.rnd.IntN(3000))*time.Millisecond, 100*time.Millisecond)
			w.archiver.Forget(testDB)
			w.mu.Lock()
			w.report = Report{} // the cluster discards the archive progress of an unregistered database
			w.mu.Unlock()
			if i == 8 {
				w.store.Corrupt(layout.EpochFolder(testDB, w.epoch, false).Manifest(), nil)
			}
			w.archiver.Database(testDB)
			w.commit()
			if err := w.archiver.Flush(t.Context(), testDB); err != nil {
				t.Fatalf("time %d: %v\n%s", i, err, w.keys())
			}
			w.wantRestored(restore.Target{}, w.pos.TXID)
		}
		if n := w.eventCount(KindSnapshot); n != 1 {
			t.Errorf("%d snapshots, want 1: each time the archive's end was on the line", n)
		}
	})
}

// TestUnmergedAgain checks that unmerged segments are queued for compaction again when a database is
// re-registered.
func TestUnmergedAgain(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.newTerm(testPolicy())
		w.run(10*time.Minute+10*time.Second, time.Second)
		waiting := func() (all []layout.Segment) {
			w.archiver.mu.Lock()
			defer w.archiver.mu.Unlock()
			for _, level := range w.archiver.databases[testDB].plan.pending {
				for _, o := range level {
					all = append(all, o.Segment)
				}
			}
			return all
		}
		before := waiting()
		// A segment without metadata must not block archiving.
		key := layout.EpochFolder(testDB, w.epoch, false).Key(before[0])
		w.store.Corrupt(key, nil)
		if err := w.store.Put(w.t.Context(), key, store.Bytes([]byte("x")), nil); err != nil {
			w.t.Fatal(err)
		}
		before = before[1:]
		w.archiver.Forget(testDB)
		w.archiver.Database(testDB)
		w.commit()
		if err := w.archiver.Flush(w.t.Context(), testDB); err != nil {
			w.t.Fatal(err)
		}
		got := waiting()
		lost := slices.DeleteFunc(slices.Clone(before), func(o layout.Segment) bool { return slices.Contains(got, o) })
		if len(before) < 5 || len(lost) > 0 || len(got) <= len(before) {
			w.t.Errorf("of %d segments that waited to be merged %d do no longer: %v", len(before), len(lost), lost)
		}
	})
}

// TestForeignFolder checks that the archiver refuses to write to the archive folder of the current epoch if
// another node created that folder.
func TestForeignFolder(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		text, err := layout.Epoch{Version: layout.Version, Cluster: "c", Database: testDB, Epoch: w.epoch + 1, Node: "n2", PageSize: testPageSize}.Encode()
		if err != nil {
			w.t.Fatal(err)
		}
		if err := w.store.Put(context.Background(), layout.EpochFolder(testDB, w.epoch+1, false).Manifest(), store.Bytes(text), nil); err != nil {
			w.t.Fatal(err)
		}
		w.newTerm(testPolicy())
		w.commit()
		if err := w.archiver.Flush(w.t.Context(), testDB); !errors.Is(err, ErrForeign) || !strings.Contains(err.Error(), "written by node n2") {
			w.t.Errorf("flushed: %v", err)
		}
		if keys := w.store.Keys(); len(keys) != 1 {
			w.t.Errorf("it has written %v", keys)
		}
	})
}
