package restore_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
)

// Newest picks the destination with the newest state among those that respond.
func TestNewest(t *testing.T) {
	const short = "epoch 1\nsnapshot 1\nraw 2-5"
	gone, never := store.Fault{Err: errors.New("the disk is gone")}, store.Fault{Delay: 1000 * time.Hour}
	for _, tt := range []struct {
		name          string
		first, second string // archivetest scripts for the two destinations
		fault         [2]store.Fault
		target        walstream.TXID
		want          string // the destination that Newest must pick
		txid          walstream.TXID
		rest          string // expected text in the error of the destination that is not picked
	}{
		{name: "the second is behind", first: twoEpochs, second: short, want: "first", txid: 20},
		{name: "the first is behind", first: short, second: twoEpochs, want: "second", txid: 20},
		{name: "both have as much", first: short, second: short, want: "first", txid: 5},
		{name: "a later epoch counts for more than more commits", first: "epoch 1\nsnapshot 1\nraw 2-30", second: twoEpochs, want: "second", txid: 20},
		{name: "a new epoch without commits has abandoned the longer history", first: "epoch 1\nsnapshot 1\nraw 2-5 6-9", second: short + "\nepoch 7 parent 1 branch 5", want: "second", txid: 5},
		{name: "an earlier point, which one has more closely", first: "epoch 1\nsnapshot 1\nraw 2-9", second: "epoch 1\nsnapshot 1\nraw 2-4 5-9", target: 6, want: "second", txid: 4},
		{name: "the better one is gone", first: twoEpochs, second: short, fault: [2]store.Fault{gone, {}}, want: "second", txid: 5, rest: "first: "},
		{name: "the better one does not answer", first: short, second: twoEpochs, fault: [2]store.Fault{{}, never}, want: "first", txid: 5, rest: "second: the destination does not respond"},
		{name: "one has no such database", first: "", second: short, want: "second", txid: 5, rest: "first: plan restore: "},
		{name: "both are gone", first: short, second: short, fault: [2]store.Fault{gone, gone}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var places []restore.Destination
				for i, script := range []string{tt.first, tt.second} {
					st := store.NewMemory(nil)
					if script != "" {
						archivetest.Build(t, st, "app", script)
					}
					if tt.fault[i] != (store.Fault{}) {
						st.Inject(tt.fault[i])
					}
					places = append(places, restore.Destination{
						URL: []string{"first", "second"}[i], Open: func(context.Context) (store.Store, error) { return st, nil },
					})
				}
				p, rest, err := restore.Search{Timeout: 10 * time.Second}.Newest(t.Context(), places, "app", restore.Target{TXID: tt.target, Before: true})
				if tt.want == "" {
					if err == nil || strings.Count(err.Error(), "the disk is gone") != 2 {
						t.Errorf("no place serves: %v", err)
					}
					return
				}
				if err != nil {
					t.Fatal(err)
				}
				from := "first"
				if st, _ := places[1].Open(t.Context()); p.Store == st {
					from = "second"
				}
				if from != tt.want || p.Position.TXID != tt.txid {
					t.Errorf("from the %s up to %d, want the %s up to %d", from, p.Position.TXID, tt.want, tt.txid)
				}
				if said := errors.Join(rest...); (said == nil) != (tt.rest == "") || said != nil && !strings.Contains(said.Error(), tt.rest) {
					t.Errorf("of the others it says %v, want %q", said, tt.rest)
				}
			})
		})
	}
}

// A database is archived to several destinations. If a restore finds a damaged object in one of them, Point.Use
// restarts the restore from another.
func TestUse(t *testing.T) {
	var places []restore.Destination
	for _, url := range []string{"first", "second", "third"} {
		st := store.NewMemory(nil)
		archivetest.Build(t, st, "app", twoEpochs)
		if url != "third" {
			for _, key := range st.Keys() {
				if bad := content(t, st, key); strings.HasSuffix(key, ".ltx") {
					bad[len(bad)/2] ^= 1
					st.Corrupt(key, bad)
				}
			}
		}
		places = append(places, restore.Destination{URL: url, Open: func(context.Context) (store.Store, error) { return st, nil }})
	}
	p, _, err := restore.Search{Timeout: time.Second}.Newest(t.Context(), places, "app", restore.Target{})
	if err != nil {
		t.Fatal(err)
	}
	var said []error
	use := func(p *restore.Point) (err error) {
		_, _, err = p.Write(t.Context(), writerAt(func(b []byte, _ int64) (int, error) { return len(b), nil }), 0, nil)
		return err
	}
	if err := p.Use(t.Context(), func(why error) { said = append(said, why) }, use); err != nil {
		t.Error(err)
	}
	if len(said) != 2 || !errors.Is(said[0], restore.ErrDamaged) || !errors.Is(said[1], restore.ErrDamaged) {
		t.Errorf("of the damaged ones it says %v", said)
	}
	places = places[:2]
	if p, _, err = (restore.Search{Timeout: time.Second}).Newest(t.Context(), places, "app", restore.Target{}); err != nil {
		t.Fatal(err)
	}
	if err := p.Use(t.Context(), func(error) {}, use); !errors.Is(err, restore.ErrDamaged) {
		t.Errorf("with no whole place: %v", err)
	}
}

// If a download hangs, Point.Use switches to another destination. It waits longer before switching if the other
// destination has only an older state.
func TestUseStalledDownload(t *testing.T) {
	const long, short = "epoch 1\nsnapshot 1\nraw 2-5 6-9", "epoch 1\nsnapshot 1\nraw 2-5"
	for _, tt := range []struct {
		name, second string
		pause        time.Duration // how long the first destination hangs
		txid         walstream.TXID
		waited       time.Duration
		says         string
	}{
		{"the other is as new", long, time.Hour, 9, restore.ShortPatience, "does not respond"},
		{"the other is behind", short, time.Hour, 5, 3 * restore.ShortPatience, "only has transaction 5"},
		{"a short pause is no reason to lose commits", short, 20 * time.Second, 9, 20 * time.Second, ""},
		{"there is no alternative", "", time.Hour, 9, time.Hour, ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				first, second := store.NewMemory(nil), store.NewMemory(nil)
				archivetest.Build(t, first, "app", long)
				if tt.second != "" {
					archivetest.Build(t, second, "app", tt.second)
				}
				p, _, err := restore.Search{Timeout: restore.ShortPatience}.Newest(t.Context(), []restore.Destination{
					{URL: "first", Open: func(context.Context) (store.Store, error) { return first, nil }},
					{URL: "second", Open: func(context.Context) (store.Store, error) { return second, nil }},
				}, "app", restore.Target{})
				if err != nil {
					t.Fatal(err)
				}
				first.Inject(store.Fault{Delay: tt.pause, Times: 1})
				began, said := time.Now(), ""
				err = p.Use(t.Context(), func(why error) { said += why.Error() }, func(from *restore.Point) error {
					p = from
					_, _, err := p.Write(t.Context(), writerAt(func(b []byte, _ int64) (int, error) { return len(b), nil }), 0, nil)
					return err
				})
				if waited := time.Since(began); err != nil || p.Position.TXID != tt.txid || waited != tt.waited {
					t.Errorf("restored transaction %d after %s, %v; want %d after %s", p.Position.TXID, waited, err, tt.txid, tt.waited)
				}
				if !strings.Contains(said, tt.says) || (said == "") != (tt.says == "") {
					t.Errorf("fallback reasons %q, want %q", said, tt.says)
				}
			})
		})
	}
}

// If one of two destinations hangs, Search.Databases still returns the databases of the healthy one. It reports
// the hanging destination to the OnWait callback and then to OnTimeout.
func TestSearchSilentDestination(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		silent, healthy := store.NewMemory(nil), store.NewMemory(nil)
		archivetest.Build(t, healthy, "app", twoEpochs)
		silent.Inject(store.Fault{Delay: 1000 * time.Hour})
		var events []string
		search := restore.Search{
			Timeout:   restore.ShortPatience,
			OnWait:    func(url string) { events = append(events, "wait "+url) },
			OnTimeout: func(url string) { events = append(events, "timeout "+url) },
		}
		names, err := search.Databases(t.Context(), []restore.Destination{
			{URL: "silent", Open: func(context.Context) (store.Store, error) { return silent, nil }},
			{URL: "healthy", Open: func(context.Context) (store.Store, error) { return healthy, nil }},
		})
		if got := strings.Join(append(events, names...), ", "); err != nil || got != "wait silent, timeout silent, app" {
			t.Errorf("%q, %v", got, err)
		}
	})
}
