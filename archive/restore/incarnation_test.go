package restore_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
)

// A destination that has missed a deletion must not supply the deleted rows in place of the new database, neither
// before the new database has a snapshot nor for a time before it existed.
func TestStaleDestinationHasDeletedDatabase(t *testing.T) {
	const old = "epoch 1\nsnapshot 1\nraw 2-3"
	stale, current := store.NewMemory(nil), store.NewMemory(nil)
	archivetest.Build(t, stale, "app", old)
	w := archivetest.Build(t, current, "app", old)
	for seq, kind := range []layout.MarkKind{layout.Deleted, layout.Registered} {
		m := layout.Mark{Seq: uint32(seq + 1), Kind: kind, At: walstream.Position{Epoch: 1, TXID: 3}}
		if err := current.Put(t.Context(), m.Key("app"), store.Bytes(nil), nil); err != nil {
			t.Fatal(err)
		}
	}
	var places []restore.Destination
	for _, st := range []store.Store{stale, current} {
		places = append(places, restore.Destination{URL: st.URL(), Open: func(context.Context) (store.Store, error) { return st, nil }})
	}
	want := func(target restore.Target, txid walstream.TXID, wantErr error) {
		t.Helper()
		p, _, err := restore.Search{Timeout: time.Minute}.Newest(t.Context(), places, "app", target)
		if !errors.Is(err, wantErr) || err == nil && p.Position.TXID != txid {
			t.Errorf("%+v: %+v, %v; want transaction %d, %v", target, p, err, txid, wantErr)
		}
	}
	want(restore.Target{}, 0, restore.ErrNoDatabase)
	w.Run("snapshot 4\nraw 5-5")
	want(restore.Target{}, 5, nil)
	want(restore.Target{Time: archivetest.Time(3)}, 0, restore.ErrTooEarly)
	want(restore.Target{Incarnation: 1}, 3, nil)
	want(restore.Target{Incarnation: 2}, 0, restore.ErrNoDatabase)
}
