package archiver

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
)

// idleArchiver archives the database, and returns the archiver after stopping it, so that a test can run single steps.
func (w *world) idleArchiver() (*Archiver, *Database) {
	w.newTerm(testPolicy())
	w.commitAndArchive()
	a := w.archiver
	w.stop()
	return a, a.Database(testDB)
}

func (w *world) commitAndArchive() {
	w.t.Helper()
	w.commit()
	if err := w.archiver.Flush(w.t.Context(), testDB); err != nil {
		w.t.Fatal(err)
	}
}

func TestSnapshotNeedsQuorumAndMatchingChecksum(t *testing.T) {
	t.Parallel()
	for name, spoil := range map[string]func(*world){
		"no quorum":    func(w *world) { w.setCommitted(w.pos); w.commit() },
		"damaged page": func(w *world) { w.history[w.pos.TXID][1] = make([]byte, testPageSize) },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				a, d := w.idleArchiver()
				spoil(w)
				if f, err := a.fromDatabase(w.t.Context(), d); err == nil {
					w.t.Error("built a snapshot", f.Close())
				}
			})
		})
	}
}

func TestExistingObjectOfSameSizeNeedsSameChecksum(t *testing.T) {
	s, key := store.NewMemory(nil), "app/segment"
	if err := s.Put(t.Context(), key, store.Bytes([]byte("four")), layout.Contents{Sum: 1}.Meta()); err != nil {
		t.Fatal(err)
	}
	if err := verifyExisting(t.Context(), s, key, 4, layout.Contents{Sum: 2}.Meta()); !errors.Is(err, ErrForeign) {
		t.Errorf("got %v, want ErrForeign", err)
	}
}

func TestManifestOfAnotherNodeIsNotReplaced(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		a, d := w.idleArchiver()
		text, err := layout.Epoch{Version: layout.Version, Cluster: "c", Database: testDB, Epoch: w.epoch, Node: "n2", PageSize: testPageSize}.Encode()
		if err != nil {
			w.t.Fatal(err)
		}
		w.store.Corrupt(a.termFolder(d, w.store).Manifest(), text)
		d.folder.invalidateManifest()
		if err := a.ensureManifest(w.t.Context(), w.store, d, testPageSize); !errors.Is(err, ErrForeign) {
			w.t.Errorf("got %v, want ErrForeign", err)
		}
	})
}

// The manifest tells restores where the folder's segments start.
func TestParentIsFixedByManifest(t *testing.T) {
	parent := archiveEnd{epoch: 1, pos: walstream.Position{TXID: 5, Checksum: 9}}
	f := folder{parent: parent, text: []byte("manifest")}
	epoch, txid, checksum := parent, parent, parent
	epoch.epoch++
	txid.pos.TXID++
	checksum.pos.Checksum++
	if f.setParent(epoch) || f.setParent(txid) || f.setParent(checksum) || !f.setParent(parent) {
		t.Error("setParent must accept only the recorded parent")
	}
}

// Restores would return the other timeline's commits.
func TestOtherTimelineInOwnFolderStopsUploads(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		a, d := w.idleArchiver()
		if err := w.log.Base(&walstream.Header{Database: testDB, Kind: walstream.KindBase, PageSize: testPageSize,
			Post: walstream.Position{Epoch: w.epoch, TXID: w.pos.TXID, Checksum: w.pos.Checksum ^ 1}}); err != nil {
			w.t.Fatal(err)
		}
		if end, err := a.findEndInFolder(w.t.Context(), w.store, d, w.epoch, Report{}); !errors.Is(err, ErrForeign) {
			w.t.Errorf("continues from %+v, %v; want ErrForeign", end, err)
		}
	})
}

// The stored segment is intact, but differs from the one that the archiver uploaded.
func TestCompactionRejectsExchangedSegment(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		w.idleArchiver()
		a, d := w.idleArchiver()
		inputs := slices.Clone(d.plan.pending[layout.LevelRaw])
		inputs[0].Sum++
		f, err := a.mergeSegments(w.t.Context(), w.store, d, inputs)
		if err == nil {
			err = f.Close()
		}
		if !errors.Is(err, restore.ErrDamaged) {
			w.t.Errorf("got %v, want ErrDamaged", err)
		}
	})
}

func TestMergedSegmentPastBranchDoesNotExpireItsInputs(t *testing.T) {
	st := store.NewMemory(nil)
	archivetest.Build(t, st, "app", "epoch 1\nsnapshot 1\nraw 2-3 4-5\n30s 2-5\nepoch 2 parent 1 branch 3\nraw 4-6")
	folders, _, err := listFolders(t.Context(), st, "app")
	if err != nil {
		t.Fatal(err)
	}
	if ranges, _ := sweepable(sweepPolicy(), exemptions{}, folders, time.Now().AddDate(1, 0, 0)); len(ranges) > 0 {
		t.Errorf("retention deletes objects that the newest state needs: %+v", ranges)
	}
}

// Epoch 3 branches off before the first commit of its parent.
func TestEarliestBranchLimitsAllOlderFolders(t *testing.T) {
	folders := []*epochFolder{{Epoch: layout.Epoch{Epoch: 1}}, {Epoch: layout.Epoch{Epoch: 2, Parent: 1, Branch: 9}},
		{Epoch: layout.Epoch{Epoch: 3, Parent: 2, Branch: 4}}}
	if setChainLimits(folders); folders[0].limit != 4 {
		t.Errorf("the timeline uses epoch 1 up to transaction %d, want 4", folders[0].limit)
	}
}

// A recovery can take the database back to a position that needs objects whose deletion is already queued.
func TestQueuedDeletionOfNeededObjectsIsDropped(t *testing.T) {
	t.Parallel()
	inWorld(t, func(w *world) {
		a, d := w.idleArchiver()
		queued := []Range{{Epoch: w.epoch, Folder: true, At: time.Now().Add(-2 * testPolicy().Grace)}}
		d.plan.deletes, d.plan.lastReport.Deletes = queued, queued
		if err := a.remove(w.t.Context(), w.store, d, time.Now()); err != nil || len(d.plan.deletes) > 0 {
			w.t.Errorf("still queued: %+v, %v", d.plan.deletes, err)
		}
		w.wantRestored(restore.Target{}, w.pos.TXID)
	})
}

type deposedRegistry struct{ *registry }

func (deposedRegistry) Valid() bool { return false }

// The next primary may have registered the name again.
func TestDeposedPrimaryNeitherWritesNorDeletesMarks(t *testing.T) {
	inTenant(t, func(w *tenant) {
		w.delete()
		time.Sleep(time.Minute)
		synctest.Wait()
		a := w.archiver
		w.stop()
		a.cfg.Registry = deposedRegistry{w.registry}
		before, ctx := w.keys(), context.Background()
		dropErr := a.finishDrop(ctx, w.store, testDB, w.end)
		w.registry.set(layout.Registered, w.end)
		if markErr := a.Mark(ctx, testDB); !errors.Is(dropErr, errDeposed) || !errors.Is(markErr, errDeposed) || w.keys() != before {
			w.t.Errorf("drop: %v; mark: %v; objects before:\n%safter:\n%s", dropErr, markErr, before, w.keys())
		}
	})
}
