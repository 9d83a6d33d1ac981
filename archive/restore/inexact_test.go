package restore_test

import (
	"context"
	"errors"
	"iter"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
)

// A restore to a point in time can miss commits made just before that time, because segments are applied whole.
// The plan must report this and name the restore points before and after the time.
func TestInexact(t *testing.T) {
	st := store.NewMemory(nil)
	archivetest.Build(t, st, "app", "epoch 1\nsnapshot 1\n30s 2-6\nraw 7-7 8-8\nepoch 2 parent 1 branch 8\nraw 9-10 13-14")
	for _, tt := range []struct {
		// Three TXIDs describe each case:
		//   - after: the target time is just past this commit.
		//   - want: the restore must stop here.
		//   - next: the expected value of Inexact.Next.
		after, want, next walstream.TXID
		inexact           bool
	}{{1, 1, 6, true}, {5, 1, 6, true}, {6, 6, 0, false}, {7, 7, 0, false}, {9, 8, 10, true}, {11, 10, 0, true}} {
		at := archivetest.Time(tt.after).Add(time.Second / 2)
		plan, err := restore.NewSource(st, "app").Plan(t.Context(), restore.Target{Time: at, Before: true})
		if err != nil {
			t.Fatal(err)
		}
		x := plan.Inexact
		if plan.TXID != tt.want || (x != nil) != tt.inexact || errors.Is(plan.RequireExact(), restore.ErrBetween) != tt.inexact {
			t.Errorf("after %d: transaction %d, %v", tt.after, plan.TXID, x)
		}
		if x != nil && (!x.Time.Equal(archivetest.Time(tt.want)) || x.Next != tt.next || x.Next != 0 && !x.NextTime.Equal(archivetest.Time(x.Next))) {
			t.Errorf("after %d: %v", tt.after, x)
		}
	}
}

// keepsDirectories imitates a server that still lists directories after their last object was deleted.
type keepsDirectories struct {
	store.Store
	empty []string
}

func (k keepsDirectories) List(ctx context.Context, prefix, after string, delimited bool) iter.Seq2[store.Object, error] {
	if !delimited {
		return k.Store.List(ctx, prefix, after, false)
	}
	return func(yield func(store.Object, error) bool) {
		var keys []string
		for o, err := range k.Store.List(ctx, prefix, after, true) {
			if err != nil {
				yield(o, err)
				return
			}
			keys = append(keys, o.Key)
		}
		for _, dir := range k.empty {
			if rest, ok := strings.CutPrefix(dir, prefix); ok && strings.Count(rest, "/") == 1 && dir > after {
				keys = append(keys, dir)
			}
		}
		slices.Sort(keys)
		for _, key := range keys {
			if !yield(store.Object{Key: key}, nil) {
				return
			}
		}
	}
}

// Empty directories in the store are not mistaken for epochs or databases. But if an epoch's directory has
// segments and no manifest, planning a restore fails.
func TestEmptyDirectories(t *testing.T) {
	memory := store.NewMemory(nil)
	archivetest.Build(t, memory, "app", "epoch 2\nsnapshot 1\nraw 2-3\nepoch 3 parent 2 branch 3\nsnapshot 4\nraw 5-6")
	for _, key := range memory.Keys() {
		if strings.HasPrefix(key, "app/0000000000000002/") {
			if err := memory.Delete(t.Context(), key); err != nil {
				t.Fatal(err)
			}
		}
	}
	st := keepsDirectories{memory, []string{"app/0000000000000001/", "app/0000000000000002/", "app/0000000000000004/", "old/", "old/0000000000000001/"}}
	if names, err := restore.Databases(t.Context(), st); err != nil || !slices.Equal(names, []string{"app"}) {
		t.Errorf("databases: %v, %v", names, err)
	}
	source := restore.NewSource(st, "app")
	if plan, err := source.Plan(t.Context(), restore.Target{}); err != nil || plan.TXID != 6 {
		t.Errorf("plan: %+v, %v", plan, err)
	}
	if checked, err := source.Check(t.Context(), 1, nil); err != nil || len(checked.Problems) > 0 {
		t.Errorf("check: %+v, %v", checked, err)
	}
	if err := memory.Delete(t.Context(), "app/0000000000000003/epoch.json"); err != nil {
		t.Fatal(err)
	}
	if _, err := source.Plan(t.Context(), restore.Target{}); !errors.Is(err, restore.ErrMissing) {
		t.Errorf("plan without a manifest: %v", err)
	}
}
