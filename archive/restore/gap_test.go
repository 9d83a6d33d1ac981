package restore_test

import (
	"bytes"
	"errors"
	"testing"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
)

func TestEpochWithoutDataHidesNothing(t *testing.T) {
	lists := 0
	st := store.NewMemory(func(r store.Request) {
		if r.Kind == store.KindList {
			lists++
		}
	})
	w := archivetest.Build(t, st, "app", "epoch 1\nsnapshot 1\nraw 2-3\nepoch 2 after 1 branch 3\nepoch 3 after 1 branch 3")
	trail := restore.NewTrail(restore.NewSource(st, "app"))
	wantHead := func(want walstream.TXID) {
		t.Helper()
		if head, err := trail.Head(t.Context()); err != nil || head.Position.TXID != want {
			t.Fatalf("the head is %v, want transaction %d: %v", head.Position, want, err)
		}
	}
	wantHead(3)
	lists = 0
	if wantHead(3); lists > 2 {
		t.Errorf("an idle poll made %d listings", lists)
	}
	got, _, err := restoreTo(t, st, restore.NewSource(st, "app"), restore.Target{}, restore.FileOptions{})
	if err != nil || !bytes.Equal(got, w.At(1, 3)) {
		t.Errorf("restore returned another database, or none: %v", err)
	}
	w.Run("snapshot 5")
	wantHead(5)
}

func TestRestoreCrossesEpochsWithoutParent(t *testing.T) {
	st := store.NewMemory(nil)
	w := archivetest.Build(t, st, "app", `epoch 1
		snapshot 1
		raw 2-3
		epoch 2 parent 1 branch 3
		raw 4-4 5-6
		epoch 3 after 2 branch 6
		epoch 7 after 2 branch 9
		snapshot 10
		raw 11-12
		epoch 1000100 after 7 branch 12
		snapshot 12
		raw 13-14`)
	source := restore.NewSource(st, "app")
	for _, tt := range []struct {
		target restore.Target
		want   walstream.TXID
		err    error
	}{
		{target: restore.Target{}, want: 14},
		{target: restore.Target{TXID: 10}, want: 10},
		{target: restore.Target{TXID: 3}, want: 3},
		{target: restore.Target{Time: archivetest.Time(4)}, want: 4},
		{target: restore.Target{TXID: 8, Before: true}, want: 6},
		{target: restore.Target{TXID: 8}, err: restore.ErrBetween},
		{target: restore.Target{Time: archivetest.Time(8)}, err: restore.ErrBetween},
		{target: restore.Target{Time: archivetest.Time(0)}, err: restore.ErrTooEarly},
	} {
		got, _, err := restoreTo(t, st, source, tt.target, restore.FileOptions{})
		if !errors.Is(err, tt.err) || err == nil && !bytes.Equal(got, w.At(1000100, tt.want)) {
			t.Errorf("%+v: got another database or the error %v, want transaction %d or %v", tt.target, err, tt.want, tt.err)
		}
	}
	l, err := source.List(t.Context())
	if err != nil || len(l.Ranges) != 2 || l.Ranges[0].First != 1 || l.Ranges[1].First != 10 || len(l.Problems) > 0 {
		t.Errorf("listing: %+v, %v", l, err)
	}
	if c, err := source.Check(t.Context(), 1, nil); err != nil || len(c.Problems) > 0 {
		t.Errorf("check: %+v, %v", c, err)
	}
}

// The commits that a recovery has dropped, and those of a cluster that had the archive meanwhile, are not on the timeline.
func TestGapIsNotBridgedToAnotherHistory(t *testing.T) {
	st := store.NewMemory(nil)
	w := archivetest.Build(t, st, "app", `epoch 1
		snapshot 1
		raw 2-2 3-3 4-4 5-5
		epoch 1000100 parent 1 branch 2
		raw 3-3 4-4
		epoch 2000100 after 1 branch 3
		snapshot 6`)
	got, _, err := restoreTo(t, st, restore.NewSource(st, "app"), restore.Target{TXID: 5, Before: true}, restore.FileOptions{})
	if err != nil || !bytes.Equal(got, w.At(1, 3)) {
		t.Errorf("restore returned another database, or none: %v", err)
	}
}

// A recovered cluster has used another archive for a while, and is then reset to a disk image from that time.
func TestResetKeepsHistoryBeforeRecovery(t *testing.T) {
	st := store.NewMemory(nil)
	w := archivetest.Build(t, st, "app", `epoch 1
		snapshot 1
		raw 2-3
		epoch 1000100 after 1 branch 3
		epoch 1000101 after 1000100 branch 7
		snapshot 8
		epoch 1000202 after 1000100 branch 6
		snapshot 7`)
	if err := st.Delete(t.Context(), layout.EpochFolder("app", 1000100, false).Manifest()); err != nil {
		t.Fatal(err)
	}
	got, _, err := restoreTo(t, st, restore.NewSource(st, "app"), restore.Target{TXID: 3}, restore.FileOptions{})
	if err != nil || !bytes.Equal(got, w.At(1, 3)) {
		t.Errorf("restore returned another database, or none: %v", err)
	}
}
