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
	"github.com/lsnode/lsnode/archive/store/dir"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

func TestUnreadableDestinationMakesTheOtherDoubtful(t *testing.T) {
	const (
		whole = "epoch 1\nsnapshot 1\nraw 2-2 3-3 4-4 5-5"
		stale = "epoch 1\nsnapshot 1\nraw 2-2"
		gap   = stale + "\nsnapshot 5"
	)
	type failure func(*testing.T, *store.Memory)
	var (
		none   failure = func(*testing.T, *store.Memory) {}
		denied failure = func(_ *testing.T, st *store.Memory) { st.Inject(store.Fault{Err: store.ErrDenied}) }
		empty  failure = func(t *testing.T, st *store.Memory) { testenv.Must(t, st.Delete(t.Context(), st.Keys()...)) }

		damagedManifest failure = func(_ *testing.T, st *store.Memory) {
			st.Corrupt(layout.EpochFolder("app", 1, false).Manifest(), []byte("{"))
		}
		damagedData failure = func(t *testing.T, st *store.Memory) {
			for _, key := range st.Keys() {
				if bad := content(t, st, key); strings.HasSuffix(key, ".ltx") {
					bad[len(bad)/2] ^= 1
					st.Corrupt(key, bad)
				}
			}
		}
	)
	at := func(txid walstream.TXID) restore.Target { return restore.Target{Time: archivetest.Time(txid)} }
	for _, c := range []struct {
		name               string
		atSearch, download failure // of the first destination, which is whole
		second             string
		target             restore.Target
		want               error
	}{
		{"both are readable", none, none, stale, restore.Target{}, nil},
		{"the newest state", denied, none, stale, restore.Target{}, restore.ErrOutdated},
		{"a time after the end", denied, none, stale, at(4), restore.ErrOutdated},
		{"a time in a gap", denied, none, gap, restore.Target{Time: archivetest.Time(4), Before: true}, restore.ErrOutdated},
		{"a time before the end", denied, none, stale, at(1), nil},
		{"an exact transaction", denied, none, stale, restore.Target{TXID: 2}, nil},
		{"an earlier transaction", denied, none, stale, restore.Target{TXID: 4, Before: true}, restore.ErrOutdated},
		{"an empty destination", empty, none, stale, restore.Target{}, nil},
		{"a damaged manifest", damagedManifest, none, stale, restore.Target{}, nil},
		{"damaged data", none, damagedData, stale, restore.Target{}, nil},
		{"a denied download of a newer state", none, denied, stale, restore.Target{}, restore.ErrOutdated},
		{"a denied download of the same state", none, denied, whole, restore.Target{}, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			first, second := store.NewMemory(nil), store.NewMemory(nil)
			archivetest.Build(t, first, "app", whole)
			archivetest.Build(t, second, "app", c.second)
			var places []restore.Destination
			for _, st := range []store.Store{first, second} {
				places = append(places, restore.Destination{URL: st.URL(), Open: func(context.Context) (store.Store, error) { return st, nil }})
			}
			c.atSearch(t, first)
			p, _, err := restore.Search{Timeout: time.Minute}.Newest(t.Context(), places, "app", c.target)
			testenv.Must(t, err)
			c.download(t, first)
			err = p.Use(t.Context(), func(error) {}, func(p *restore.Point) error {
				if err := p.RequireCurrent(); err != nil {
					return err
				}
				_, _, err := p.Write(t.Context(), writerAt(func(b []byte, _ int64) (int, error) { return len(b), nil }), 0, nil)
				return err
			})
			if !errors.Is(err, c.want) {
				t.Errorf("Use() = %v, want %v", err, c.want)
			}
		})
	}
}

func TestUnmountedDirectoryMakesTheOtherDestinationDoubtful(t *testing.T) {
	directory, err := dir.New(t.TempDir(), nil)
	testenv.Must(t, err)
	other := store.NewMemory(nil)
	archivetest.Build(t, other, "app", "epoch 1\nsnapshot 1\nraw 2-2")
	var places []restore.Destination
	for _, st := range []store.Store{directory, other} {
		places = append(places, restore.Destination{URL: st.URL(), Open: func(context.Context) (store.Store, error) { return st, nil }})
	}
	requireCurrent := func() error {
		p, _, err := restore.Search{Timeout: time.Minute}.Newest(t.Context(), places, "app", restore.Target{})
		testenv.Must(t, err)
		return p.RequireCurrent()
	}
	if err := requireCurrent(); !errors.Is(err, restore.ErrOutdated) {
		t.Errorf("beside an empty directory, RequireCurrent() = %v, want %v", err, restore.ErrOutdated)
	}
	testenv.Must(t, directory.Put(t.Context(), layout.ClusterKey, store.Bytes([]byte("{}")), nil))
	if err := requireCurrent(); err != nil {
		t.Errorf("beside an archive without the database, RequireCurrent() = %v, want nil", err)
	}
}
