package restore_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/dir"
	"github.com/lsnode/lsnode/walstream"
)

// Trail.Next plans which archived objects bring a replica up to date. TestTrail checks these plans for various
// replica positions and archive contents.
func TestTrail(t *testing.T) {
	const after = "epoch 1\nsnapshot 1\nraw 2-3 4-5\n"
	for _, tt := range []struct {
		name   string
		script string
		epoch  walstream.Epoch // epoch and txid are the replica's position
		txid   walstream.TXID
		want   string // the plan's objects as LEVEL:MIN-MAX; empty if no plan is expected
		why    error  // expected reason for a full restore
	}{
		{"no copy", after, 0, 0, "9:1-1 0:2-3 0:4-5", restore.ErrNoCopy},
		{"at the end", after, 1, 5, "", nil},
		{"one behind", after, 1, 3, "0:4-5", nil},
		{"within a segment", after, 1, 4, "0:4-5", nil},
		{"merged meanwhile", "epoch 1\nsnapshot 1\n30s 2-5\nraw 6-7", 1, 3, "1:2-5 0:6-7", nil},
		{"merged too", after + "30s 2-5\nraw 6-7", 1, 1, "0:2-3 0:4-5 0:6-7", nil},
		{"a newer snapshot is less to read", "epoch 1\nsnapshot 1\n30s 2-100 101-200\nsnapshot 200", 1, 1, "9:1-200", nil},
		{"failover", after + "epoch 2 parent 1 branch 5\nraw 6-7", 1, 5, "0:6-7", nil},
		{"failover while the copy was behind", after + "epoch 2 parent 1 branch 5\nraw 6-7", 1, 3, "0:4-5 0:6-7", nil},
		{"failover, and nothing committed since", after + "epoch 2 parent 1 branch 5", 1, 3, "0:4-5", nil},
		{"two failovers", after + "epoch 2 parent 1 branch 5\nraw 6-7\nepoch 5 parent 2 branch 7\nraw 8-8", 1, 5, "0:6-7 0:8-8", nil},
		{"hole", after + "snapshot 9\nraw 10-11", 1, 5, "9:1-9 0:10-11", restore.ErrMissing},
		{"hole at the end", after + "snapshot 9", 1, 5, "9:1-9", restore.ErrMissing},
		{"left by the history", after + "epoch 2 parent 1 branch 3\nraw 4-4", 1, 5, "9:1-1 0:2-3 0:4-4", restore.ErrLeft},
		{"left, and overtaken", after + "epoch 2 parent 1 branch 3\nraw 4-8", 1, 5, "9:1-1 0:2-3 0:4-8", restore.ErrLeft},
		{"left in an epoch without a folder of its own", after + "epoch 3 parent 1 branch 3\nraw 4-8", 2, 4, "9:1-1 0:2-3 0:4-8", restore.ErrLeft},
		{"on the newest line", after + "epoch 2 parent 1 branch 3\nraw 4-4 5-6", 2, 4, "0:5-6", nil},
		{"before the branch", after + "epoch 2 parent 1 branch 3\nraw 4-4", 1, 3, "0:4-4", nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			st := store.NewMemory(nil)
			archivetest.Build(t, st, "app", tt.script)
			at := walstream.Position{Epoch: tt.epoch, TXID: tt.txid}
			if tt.epoch == 1 {
				at = archivetest.Build(t, store.NewMemory(nil), "app", tt.script).Position(1, tt.txid)
			}
			trail := restore.NewTrail(restore.NewSource(st, "app"))
			// Plan twice. The second call uses the Trail's cached view of the archive and must return the same
			// plan.
			for range 2 {
				plan, why, err := trail.Next(t.Context(), at)
				if got := steps(plan); err != nil || got != tt.want || !errors.Is(why, tt.why) {
					t.Fatalf("%q, %v, %v; want %q, %v", got, why, err, tt.want, tt.why)
				}
			}
		})
	}
}

func steps(plan *restore.Plan) string {
	var all []string
	if plan != nil {
		for _, s := range plan.Steps {
			all = append(all, fmt.Sprintf("%d:%d-%d", s.Level, s.Min, s.Max))
		}
	}
	return strings.Join(all, " ")
}

// A Trail, which polls an archive for a replica, notices new segments, snapshots and epochs. While the archive
// is idle, each poll costs two list requests and one HEAD request.
func TestTrailAtRest(t *testing.T) {
	requests := map[store.Kind]int{}
	count := func(r store.Request) { requests[r.Kind]++ }
	files, err := dir.New(t.TempDir(), count)
	if err != nil {
		t.Fatal(err)
	}
	for _, st := range []store.Store{store.NewMemory(count), files} {
		atRest(t, st, requests)
	}
}

func atRest(t *testing.T, st store.Store, requests map[store.Kind]int) {
	t.Helper()
	w := archivetest.Build(t, st, "app", "epoch 1\nsnapshot 1\nraw 2-3 4-5")
	trail := restore.NewTrail(restore.NewSource(st, "app"))
	at := w.Position(1, 5)
	for _, tt := range []struct{ script, want string }{
		{"", ""},
		{"raw 6-6", "0:6-6"},
		{"snapshot 6", ""},
		{"snapshot 9", "9:1-9"},
		{"epoch 2 parent 1 branch 9", ""},
		{"raw 10-12", "0:10-12"},
		{"30s 2-6", ""},
	} {
		w.Run(tt.script)
		plan, _, err := trail.Next(t.Context(), at)
		if got := steps(plan); err != nil || got != tt.want {
			t.Fatalf("after %q: %q, %v; want %q", tt.script, got, err, tt.want)
		}
		if plan != nil {
			at = w.Position(plan.Steps[0].Folder.Manifest.Epoch, plan.TXID)
		}
		for range 2 {
			clear(requests)
			if plan, _, err := trail.Next(t.Context(), at); plan != nil || err != nil {
				t.Fatalf("after %q, at rest: %q, %v", tt.script, steps(plan), err)
			}
		}
		if len(requests) != 2 || requests[store.KindList] != 2 || requests[store.KindHead] != 1 {
			t.Errorf("after %q a look takes %v", tt.script, requests)
		}
	}
}

// A Trail plans incremental updates of a local database from a Litestream backup. If the local database is
// ahead of the backup, as after Litestream was reinitialized, the Trail plans a full restore.
func TestTrailOfReplica(t *testing.T) {
	st := store.NewMemory(nil)
	w := archivetest.New(t, st, "", archivetest.Options{Litestream: true}, "raw 1-1 2-4\nsnapshot 4\nraw 5-7")
	trail := restore.NewTrail(restore.NewReplica(st))
	for _, tt := range []struct {
		txid walstream.TXID
		want string
		why  error
	}{{4, "0:5-7", nil}, {7, "", nil}, {9, "9:1-4 0:5-7", restore.ErrBegunAnew}} {
		plan, why, err := trail.Next(t.Context(), w.Position(0, tt.txid))
		if got := steps(plan); err != nil || got != tt.want || !errors.Is(why, tt.why) {
			t.Errorf("at %d: %q, %v, %v; want %q", tt.txid, got, why, err, tt.want)
		}
	}
	w.Run("raw 8-8")
	if plan, _, err := trail.Next(t.Context(), w.Position(0, 7)); steps(plan) != "0:8-8" || err != nil {
		t.Errorf("%q, %v", steps(plan), err)
	}
}

// Trail.Next must not report that a replica is up to date if the archive is older than the replica or has
// vanished. It returns an error in both cases.
func TestTrailNeedsEvidence(t *testing.T) {
	root := filepath.Join(t.TempDir(), "archive")
	st, err := dir.New(root, nil)
	if err != nil {
		t.Fatal(err)
	}
	w := archivetest.Build(t, st, "app", "epoch 1\nsnapshot 1\nraw 2-3\nepoch 2 parent 1 branch 3\nraw 4-5")
	trail := restore.NewTrail(restore.NewSource(st, "app"))
	if plan, _, err := trail.Next(t.Context(), w.Position(2, 5)); plan != nil || err != nil {
		t.Fatalf("at the end: %q, %v", steps(plan), err)
	}
	if _, _, err := trail.Next(t.Context(), w.Position(2, 9)); !errors.Is(err, restore.ErrBehind) {
		t.Errorf("past the end: %v", err)
	}
	if err := errors.Join(os.RemoveAll(root), os.Mkdir(root, 0o700)); err != nil {
		t.Fatal(err)
	}
	if _, _, err := trail.Next(t.Context(), w.Position(2, 5)); !errors.Is(err, restore.ErrNoDatabase) {
		t.Errorf("in an empty directory: %v", err)
	}
}
