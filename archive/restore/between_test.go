package restore_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
)

// TestDatedAhead restores to a time in the middle of a segment. The segment's timestamp is in the future. If
// the timestamp is minutes ahead, it cannot be trusted, and the restore must fail. A few seconds count as
// normal clock skew, and the restore must succeed.
func TestDatedAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := store.NewMemory(nil)
		archivetest.Build(t, st, "app", "epoch 1\nsnapshot 1\nraw 2-3 4-200 201-202")
		source, target := restore.NewSource(st, "app"), restore.Target{Time: archivetest.Time(9)}
		time.Sleep(time.Until(archivetest.Time(10)))
		if _, err := source.Plan(t.Context(), target); !errors.Is(err, restore.ErrBetween) || !strings.Contains(err.Error(), "transaction 3 at") || !strings.Contains(err.Error(), "transaction 200 at") {
			t.Errorf("%v", err)
		}
		time.Sleep(time.Until(archivetest.Time(190)))
		if plan, err := source.Plan(t.Context(), target); err != nil || plan.TXID != 3 {
			t.Errorf("%+v, %v", plan, err)
		}
	})
}

// In an archive of an early version, transactions 11 to 20 are dated by a wrong clock. A restore to the true time of
// any transaction selects that transaction or warns. A small error causes warnings only near the step.
func TestTimesThatGoBack(t *testing.T) {
	for _, wrong := range []time.Duration{2 * time.Hour, -2 * time.Hour, 1500 * time.Millisecond} {
		st := store.NewMemory(nil)
		w := archivetest.Build(t, st, "app", "epoch 1\nsnapshot 1")
		for txid := walstream.TXID(2); txid <= 40; txid++ {
			s := layout.Segment{Min: txid, Max: txid}
			b := w.Encode(1, s)
			c, err := layout.ParseContents(w.Meta(1, s, b))
			if err != nil {
				t.Fatal(err)
			}
			if txid > 10 && txid <= 20 {
				c.Time = c.Time.Add(wrong)
			}
			if err := st.Put(t.Context(), w.Key(1, layout.LevelRaw, txid, txid), store.Bytes(b), c.Meta()); err != nil {
				t.Fatal(err)
			}
		}
		for txid := walstream.TXID(1); txid <= 40; txid++ {
			plan, err := restore.NewSource(st, "app").Plan(t.Context(), restore.Target{Time: archivetest.Time(txid)})
			if err != nil {
				t.Fatal(err)
			}
			warned := plan.RequireExact() != nil
			if warned != (wrong.Abs() > time.Hour || txid == 21) || txid > 20 && plan.TXID != txid {
				t.Errorf("clock off by %s, to the time of transaction %d: transaction %d, warning %v", wrong, txid, plan.TXID, plan.Inexact)
			}
		}
	}
}

// A restore by time is inexact if its destination ends before that time and another destination cannot be read.
func TestStaleDestinationIsInexact(t *testing.T) {
	stale, current := store.NewMemory(nil), store.NewMemory(nil)
	archivetest.Build(t, stale, "app", "epoch 1\nsnapshot 1\nraw 2-2")
	var places []restore.Destination
	for _, st := range []store.Store{current, stale} {
		places = append(places, restore.Destination{URL: st.URL(), Open: func(context.Context) (store.Store, error) { return st, nil }})
	}
	exact := func(txid walstream.TXID) bool {
		p, _, err := restore.Search{Timeout: time.Minute}.Newest(t.Context(), places, "app", restore.Target{Time: archivetest.Time(txid)})
		if err != nil {
			t.Fatal(err)
		}
		return p.Plan.RequireExact() == nil
	}
	if !exact(5) {
		t.Error("an empty destination made the restore inexact")
	}
	current.Inject(store.Fault{Err: store.ErrDenied})
	if !exact(1) || exact(5) {
		t.Errorf("exact before the end: %t, after the end: %t", exact(1), exact(5))
	}
}

// TestMomentsBetween requests TXIDs and times at which a restore cannot stop exactly. Depending on the test
// case, the restore must use the previous restore point, or fail and name the two nearest points. Setting
// Target.Before must make each failing case use the previous point too.
func TestMomentsBetween(t *testing.T) {
	const hole = "epoch 1\nsnapshot 1\nraw 2-3 4-6\nsnapshot 12\nraw 13-14\nepoch 2 parent 1 branch 14\nsnapshot 20\nraw 21-22"
	half := func(txid walstream.TXID) time.Time { return archivetest.Time(txid).Add(time.Second / 2) }
	for _, tt := range []struct {
		name, script  string
		target        restore.Target
		before, after string // Restore points that the error must name; empty if no error is expected.
		want          walstream.TXID
	}{
		{"within a segment", hole, restore.Target{TXID: 5}, "transaction 3 at", "transaction 6 at", 3},
		{"a time within a segment", hole, restore.Target{Time: half(5)}, "", "", 3},
		{"in a hole", hole, restore.Target{TXID: 9}, "transaction 6 at", "transaction 12 at", 6},
		{"a time in a hole", hole, restore.Target{Time: half(9)}, "transaction 6 at", "transaction 12 at", 6},
		{"behind a hole", hole, restore.Target{Time: half(12)}, "", "", 12},
		{"in a hole at a branch", hole, restore.Target{TXID: 17}, "transaction 14 at", "transaction 20 at", 14},
		{"a time in a hole at a branch", hole, restore.Target{Time: half(17)}, "transaction 14 at", "transaction 20 at", 14},
		{"at the end", hole, restore.Target{Time: half(22)}, "", "", 22},
		{"behind a segment that is lost", "epoch 1\nsnapshot 1\nraw 2-3 5-6\nsnapshot 8", restore.Target{Time: half(4)}, "transaction 3 at", "transaction 8 at", 3},
		{"a snapshot follows at once", "epoch 1\nsnapshot 1\nraw 2-3\nsnapshot 4\nraw 5-6", restore.Target{Time: half(3)}, "", "", 3},
	} {
		t.Run(tt.name, func(t *testing.T) {
			st := store.NewMemory(nil)
			archivetest.Build(t, st, "app", tt.script)
			source := restore.NewSource(st, "app")
			plan, err := source.Plan(t.Context(), tt.target)
			if tt.before == "" {
				if err != nil || plan.TXID != tt.want {
					t.Fatalf("%+v, %v; want transaction %d", plan, err, tt.want)
				}
				return
			}
			if !errors.Is(err, restore.ErrBetween) || !strings.Contains(err.Error(), tt.before) || !strings.Contains(err.Error(), tt.after) {
				t.Errorf("%v; want %s and %s", err, tt.before, tt.after)
			}
			tt.target.Before = true
			if plan, err = source.Plan(t.Context(), tt.target); err != nil || plan.TXID != tt.want {
				t.Errorf("the one before: %+v, %v; want transaction %d", plan, err, tt.want)
			}
		})
	}
}
