package restore_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// The restore points are transactions 3 and 60, and the merged segment between them records the given first commit.
func TestOmittedCommitsLimitARestoreByTime(t *testing.T) {
	at := archivetest.Time
	for _, c := range []struct {
		name                     string
		first, requested         time.Time
		inexact, known, possible bool
	}{
		{"an old commit is omitted", at(4), at(30), true, true, true},
		{"just beyond the tolerance", at(25).Add(-time.Millisecond), at(30), true, true, true},
		{"at the tolerance", at(25), at(30), true, false, false},
		{"a commit at the requested time", at(30), at(30), true, false, false},
		{"a quiet database", at(31), at(30), false, false, false},
		{"an older segment", time.Time{}, at(30), true, false, true},
		{"an older segment just beyond the tolerance", time.Time{}, at(8).Add(time.Millisecond), true, false, true},
		{"an older segment after a close point", time.Time{}, at(8), true, false, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			st := store.NewMemory(nil)
			w := archivetest.Build(t, st, "app", "epoch 1\nsnapshot 1\nraw 2-3")
			merged := layout.Segment{Level: layout.Level30s, Min: 4, Max: 60}
			b := w.Encode(1, merged)
			contents, err := layout.ParseContents(w.Meta(1, merged, b))
			testenv.Must(t, err)
			contents.First, contents.Dated = c.first, true
			testenv.Must(t, st.Put(t.Context(), w.Key(1, merged.Level, merged.Min, merged.Max), store.Bytes(b), contents.Meta()))

			p, err := restore.Find(t.Context(), st, "app", restore.Target{Time: c.requested})
			testenv.Must(t, err)
			if (p.Plan.Inexact != nil) != c.inexact {
				t.Errorf("Inexact = %v, want a warning: %t", p.Plan.Inexact, c.inexact)
			}
			check := func(name string, err error, want bool) {
				t.Helper()
				if errors.Is(err, restore.ErrBetween) != want {
					t.Fatalf("%s() = %v, want an error: %t", name, err, want)
				}
				for _, text := range []string{"transaction 3 at", "transaction 60 at", "--or-before"} {
					if want && !strings.Contains(err.Error(), text) {
						t.Errorf("%s() = %v, which lacks %q", name, err, text)
					}
				}
			}
			check("RejectKnownLoss", p.RejectKnownLoss(), c.known)
			check("RejectPossibleLoss", p.RejectPossibleLoss(), c.possible)
		})
	}
}

// The restore point of a damaged destination is evidence of a commit that the other destination lacks.
func TestFallbackToAnOlderDestinationOmitsKnownCommits(t *testing.T) {
	for requested, wantLoss := range map[time.Time]bool{archivetest.Time(6): false, archivetest.Time(30): true} {
		damaged, stale := store.NewMemory(nil), store.NewMemory(nil)
		archivetest.Build(t, damaged, "app", "epoch 1\nsnapshot 1\nraw 2-2 3-5")
		archivetest.Build(t, stale, "app", "epoch 1\nsnapshot 1\nraw 2-2")
		var places []restore.Destination
		for _, st := range []store.Store{damaged, stale} {
			places = append(places, restore.Destination{URL: st.URL(), Open: func(context.Context) (store.Store, error) { return st, nil }})
		}
		p, _, err := restore.Search{Timeout: time.Minute}.Newest(t.Context(), places, "app", restore.Target{Time: requested})
		testenv.Must(t, err)
		err = p.Use(t.Context(), func(error) {}, func(p *restore.Point) error {
			if p.Position.TXID == 5 {
				return restore.ErrDamaged
			}
			return p.RejectKnownLoss()
		})
		if errors.Is(err, restore.ErrBetween) != wantLoss {
			t.Errorf("for %s, Use() = %v, want a refusal: %t", requested, err, wantLoss)
		}
	}
}

// The restore point is transaction 3. The next segment has the given end, and was first seen at the given second.
func TestUndatedCommitMayBeOlderThanItsSegmentSays(t *testing.T) {
	at := archivetest.Time
	for _, c := range []struct {
		name                 string
		end, seen, requested walstream.TXID
		known, possible      bool
	}{
		{"found by page checksum", 4, 60, 30, false, true},
		{"found in the WAL", 60, 60, 30, false, true},
		{"seen just before the requested time", 60, 29, 30, false, true},
		{"seen long before the requested time", 60, 10, 30, true, true},
		{"after a close restore point", 4, 60, 8, false, false},
	} {
		st := store.NewMemory(nil)
		w := archivetest.Build(t, st, "app", "epoch 1\nsnapshot 1\nraw 2-3")
		next := layout.Segment{Level: layout.LevelRaw, Min: 4, Max: c.end}
		b := w.Encode(1, next)
		contents, err := layout.ParseContents(w.Meta(1, next, b))
		testenv.Must(t, err)
		contents.First, contents.Dated, contents.Time = at(c.seen), false, at(60)
		testenv.Must(t, st.Put(t.Context(), w.Key(1, next.Level, next.Min, next.Max), store.Bytes(b), contents.Meta()))

		p, err := restore.Find(t.Context(), st, "app", restore.Target{Time: at(c.requested)})
		testenv.Must(t, err)
		exact, known, possible := p.Plan.RequireExact(), p.RejectKnownLoss(), p.RejectPossibleLoss()
		if exact == nil || (known != nil) != c.known || (possible != nil) != c.possible {
			t.Errorf("%s: RequireExact() = %v, RejectKnownLoss() = %v, RejectPossibleLoss() = %v", c.name, exact, known, possible)
		}
	}
}
