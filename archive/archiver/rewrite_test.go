package archiver

import (
	"errors"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/internal/ltxbuild"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
)

// archiveOneSnapshot is like idleArchiver, but the snapshot is certain to be at the current position.
func (w *world) archiveOneSnapshot() (*Archiver, *Database) {
	w.newTerm(testPolicy())
	a := w.archiver
	if err := a.Flush(w.t.Context(), testDB); err != nil {
		w.t.Fatal(err)
	}
	w.stop()
	return a, a.Database(testDB)
}

func TestOnlySnapshotSurvivesFailedReplacement(t *testing.T) {
	for kind, requests := range map[store.Kind]int{store.KindPut: 2, store.KindDelete: 3} {
		for skip := range requests {
			inWorld(t, func(w *world) {
				a, d := w.archiveOneSnapshot()
				f, err := a.fromDatabase(w.t.Context(), d)
				if err != nil {
					w.t.Fatal(err)
				}
				defer f.Close()
				for attempt := range 2 {
					w.store.Inject(store.Fault{Kind: kind, Skip: skip, Times: 1, Err: errTest})
					if _, err := a.replaceSnapshot(w.t.Context(), w.store, d, f); attempt == 0 && !errors.Is(err, errTest) {
						w.t.Errorf("request %d of kind %s failed, but the result is %v", skip, kind, err)
					}
					w.store.Inject()
					w.wantRestored(restore.Target{}, w.pos.TXID)
				}
			})
		}
	}
}

// A snapshot that heals the archive can have a later commit time, so earlier restore points still need its predecessors.
func TestReplacedSnapshotKeepsItsAgeUnlessItHeals(t *testing.T) {
	inWorld(t, func(w *world) {
		a, d := w.archiveOneSnapshot()
		f, err := a.fromDatabase(w.t.Context(), d)
		if err != nil {
			w.t.Fatal(err)
		}
		defer f.Close()
		first := time.Now()
		for _, d.heal = range []bool{false, false, true} {
			time.Sleep(time.Hour)
			_, putErr := a.replaceSnapshot(w.t.Context(), w.store, d, f)
			folders, _, err := a.agedFolders(w.t.Context(), w.store, d)
			if err := errors.Join(putErr, err); err != nil {
				w.t.Fatal(err)
			}
			if written := folders[0].levels[layout.LevelSnapshot][0].Written; written.After(first.Add(time.Minute)) != d.heal {
				w.t.Errorf("heals: %t, but counts as written at %v", d.heal, written)
			}
		}
	})
}

func TestRepairDeletesOnlyOwnSegmentsThatTheLogConfirms(t *testing.T) {
	for name, change := range map[string]func(*world, *restore.Hole){
		"repairable":    func(*world, *restore.Hole) {},
		"earlier epoch": func(w *world, h *restore.Hole) { h.Folder.Folder = layout.EpochFolder(testDB, w.epoch-1, false) },
		"not archived":  func(w *world, h *restore.Hole) { w.commit(); h.Max++ },
		"other timeline": func(w *world, _ *restore.Hole) {
			w.pos, _ = w.log.At(testDB, w.pos.TXID-1)
			if err := w.log.Void(testDB, w.pos); err != nil {
				w.t.Fatal(err)
			}
			w.commit()
		},
	} {
		inWorld(t, func(w *world) {
			w.newTerm(testPolicy())
			w.commitAndArchive()
			a, d := w.idleArchiver()
			hole := &restore.Hole{Err: restore.ErrDamaged}
			hole.Folder = &restore.Folder{Folder: a.termFolder(d, w.store)}
			hole.Min, hole.Max = w.pos.TXID, w.pos.TXID
			change(w, hole)
			err := a.repair(w.t.Context(), w.store, d, hole)
			deleted := w.requestCount(store.KindDelete) > 0
			if deleted != (name == "repairable") || errors.Is(err, ltxbuild.ErrGap) == deleted {
				w.t.Errorf("%s: deleted: %t, error: %v", name, deleted, err)
			}
		})
	}
}

func TestOnlyCommitsThatAResetAbandonedAreReported(t *testing.T) {
	inWorld(t, func(w *world) {
		a, d := w.idleArchiver() // the log ends with transaction 2
		for name, c := range map[string]struct {
			epoch                  walstream.Epoch
			start, last, confirmed walstream.TXID
			want                   bool
		}{
			"archive is ahead":      {2, 2, 3, 2, true},
			"unknown start":         {2, 0, 3, 2, false},
			"recovery":              {1_000_001, 2, 3, 2, false},
			"reset reused the TXID": {200, 2, 2, 1, true},
			"reset lost nothing":    {200, 2, 2, 2, false},
			"not in the log":        {200, 2, 2, 1, false},
			"failover":              {2, 2, 2, 1, false},
		} {
			reported := false
			a.cfg.Epoch, a.cfg.OnAbandoned = c.epoch, func(string, walstream.Epoch) { reported = true }
			a.cfg.Start = func(string) walstream.Position { return walstream.Position{TXID: c.start} }
			d.name = testDB
			if name == "not in the log" {
				d.name = "unlogged"
			}
			a.reportAbandoned(d, 1, c.last, c.confirmed)
			if reported != c.want {
				w.t.Errorf("%s: reported: %t", name, reported)
			}
		}
	})
}
