package archiver

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestQueuedDatabaseIsPresumedArchivedOnlyOnEvidence(t *testing.T) {
	t.Parallel()
	lose := func(w *world, part string) {
		keys := slices.DeleteFunc(w.store.Keys(), func(key string) bool { return !strings.Contains(key, part) })
		testenv.Must(w.t, w.store.Delete(w.t.Context(), keys...))
	}
	for name, tt := range map[string]struct {
		before, after func(*world) // around the new primary's check of another database
		want          bool
	}{
		"an idle database was found": {want: true},
		"a busy database was found":  {before: (*world).commit, want: true},
		"the store is empty":         {before: func(w *world) { lose(w, "app/") }},
		"only this term's upload was found": {before: func(w *world) {
			lose(w, "app/")
			w.commit()
		}},
		"the check has repaired a gap": {before: func(w *world) {
			lose(w, "/0000/")
			lose(w, "/0001/")
			w.commit()
		}},
		"the check hangs": {before: func(w *world) { w.store.Inject(store.Fault{Delay: time.Hour}) }},
		"the check has failed once": {before: func(w *world) {
			w.store.Inject(store.Fault{Kind: store.KindGet, Err: errTest, Times: 1})
		}},
		"a test restore has found damage": {after: func(w *world) {
			w.corruptSnapshot()
			_, _ = w.archiver.Test(w.t.Context(), testDB) // it fails
		}},
		"the database has no record": {after: func(w *world) {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.report = Report{}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.newTerm(testPolicy())
				w.commitAndArchive()
				w.commitAndArchive()
				time.Sleep(time.Minute)
				w.stop()
				if tt.before != nil {
					tt.before(w)
				}
				w.newTerm(testPolicy())
				time.Sleep(time.Minute)
				if tt.after != nil {
					tt.after(w)
				}
				w.archiver.Database("tenant") // the world has one report for all names
				if got := w.archiver.Status("tenant").Presumed; got != tt.want {
					w.t.Errorf("Presumed = %t, want %t", got, tt.want)
				}
			})
		})
	}
}
